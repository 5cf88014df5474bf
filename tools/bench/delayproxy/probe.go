//go:build linux

package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"golang.org/x/sys/unix"
)

// probePause keeps the probe from adding load to the measurement beside which it runs.
const probePause = 50 * time.Millisecond

// probe prints the median time in which a byte passes a route in both directions.
func probe(text string, length time.Duration) error {
	var r route
	if _, err := fmt.Sscanf(text, "%d,%d", &r.port, &r.target); err != nil {
		return errors.New("the route of a probe must be PORT,TARGET")
	}
	listener, err := listenAt(r.target)
	if err != nil {
		return err
	}
	client, err := dial(r.port)
	if err != nil {
		return err
	}
	server, _, err := unix.Accept(listener)
	if err != nil {
		return err
	}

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

func pass(from, to int) error {
	var data [1]byte
	if _, err := unix.Write(from, data[:]); err != nil {
		return err
	}
	n, err := unix.Read(to, data[:])
	if n == 0 {
		return errors.New("the proxy has closed the connection")
	}
	return err
}
