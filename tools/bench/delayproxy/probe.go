//go:build linux

package main

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
)

// probePause keeps the probe from adding load to the measurement beside which it runs.
const probePause = 50 * time.Millisecond

// probe prints the median time in which a byte passes a route in both directions.
func probe(route string, length time.Duration) error {
	port, target, _ := strings.Cut(route, ",")
	listener, err := net.Listen("tcp", loopback(target))
	if err != nil {
		return err
	}
	defer listener.Close()
	client, err := net.Dial("tcp", loopback(port))
	if err != nil {
		return err
	}
	defer client.Close()
	if err := listener.(*net.TCPListener).SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return err
	}
	server, err := listener.Accept()
	if err != nil {
		return errors.Annotatef(err, "port %s does not lead to port %s", port, target)
	}
	defer server.Close()

	var times []time.Duration
	for end := time.Now().Add(length); len(times) == 0 || time.Now().Before(end); time.Sleep(probePause) {
		began := time.Now()
		if err := pass(client, server); err != nil {
			return err
		}
		if err := pass(server, client); err != nil {
			return err
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	fmt.Printf("%.2f\n", times[len(times)/2].Seconds()*1000)
	return nil
}

func pass(from io.Writer, to io.Reader) error {
	var data [1]byte
	if _, err := from.Write(data[:]); err != nil {
		return err
	}
	_, err := to.Read(data[:])
	return err
}
