//go:build linux

// Command delayproxy puts the latency of a network between processes of one machine, without root. It serves
// each route PORT,TARGET,THERE,BACK until it is killed: it accepts connections at PORT of 127.0.0.1, and
// passes them to the port TARGET. Data takes the time THERE to the target, and BACK from it.
//
//	delayproxy 7001,7000,1ms,1ms 7003,7002,30ms,30ms
//
// With -probe it measures a route of a running proxy instead. It acts as the client and the target, and
// prints the median round trip in milliseconds:
//
//	delayproxy -probe 10s 7001,7000
package main

import (
	"flag"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/delay"
)

func main() {
	// Further threads would only take CPU time from the measured processes.
	runtime.GOMAXPROCS(1)
	length := flag.Duration("probe", 0, "measure the round trip of one route for this long")
	flag.Parse()
	var err error
	switch {
	case flag.NArg() == 0:
		err = errors.New("give at least one route: PORT,TARGET,THERE,BACK")
	case *length > 0:
		err = probe(flag.Arg(0), *length)
	default:
		err = serve(flag.Args())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "delayproxy:", err)
		os.Exit(1)
	}
}

func loopback(port string) string { return net.JoinHostPort("127.0.0.1", port) }

type route struct {
	listener    net.Listener
	target      string
	there, back time.Duration
}

// serve prints "ready" when it listens for all routes, and returns at the first error.
func serve(routes []string) error {
	failed := make(chan error, 1)
	for _, text := range routes {
		r, err := listen(text)
		if err != nil {
			return errors.Annotatef(err, "route %s", text)
		}
		go r.accept(failed)
	}
	fmt.Println("ready")
	return <-failed
}

func listen(text string) (r route, err error) {
	fields := strings.Split(text, ",")
	if len(fields) != 4 {
		return r, errors.New("it must be PORT,TARGET,THERE,BACK")
	}
	r.target = loopback(fields[1])
	if r.there, err = time.ParseDuration(fields[2]); err != nil {
		return r, err
	}
	if r.back, err = time.ParseDuration(fields[3]); err != nil {
		return r, err
	}
	r.listener, err = net.Listen("tcp", loopback(fields[0]))
	return r, err
}

func (r route) accept(failed chan<- error) {
	for {
		client, err := r.listener.Accept()
		if err != nil {
			failed <- err
			return
		}
		go func() {
			if err := r.relay(client); err != nil {
				failed <- err
			}
		}()
	}
}

func (r route) relay(client net.Conn) error {
	defer client.Close()
	there, err := newTimer()
	if err != nil {
		return err
	}
	defer there.file.Close()
	back, err := newTimer()
	if err != nil {
		return err
	}
	defer back.file.Close()
	// A target that does not listen yet is no error: its client sees a closed connection, and retries.
	if server, err := net.Dial("tcp", r.target); err == nil {
		delay.Relay(client, server,
			delay.Direction{Delay: r.there, Sleep: there.sleep}, delay.Direction{Delay: r.back, Sleep: back.sleep})
	}
	return nil
}
