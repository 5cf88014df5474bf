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
	"os"
	"strings"
	"time"

	"github.com/pingcap/errors"
)

func main() {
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

type route struct {
	port, target int
	there, back  time.Duration
}

// serve prints "ready" when it listens for all routes, and returns at the first error.
func serve(routes []string) error {
	p, err := newProxy()
	if err != nil {
		return err
	}
	for _, text := range routes {
		r, err := parseRoute(text)
		if err == nil {
			_, err = p.listen(r)
		}
		if err != nil {
			return errors.Annotatef(err, "route %s", text)
		}
	}
	fmt.Println("ready")
	for err == nil {
		err = p.step()
	}
	return err
}

func parseRoute(text string) (r route, err error) {
	var delays string
	if _, err := fmt.Sscanf(text, "%d,%d,%s", &r.port, &r.target, &delays); err != nil {
		return r, errors.New("it must be PORT,TARGET,THERE,BACK")
	}
	there, back, _ := strings.Cut(delays, ",")
	if r.there, err = time.ParseDuration(there); err != nil {
		return r, err
	}
	r.back, err = time.ParseDuration(back)
	return r, err
}
