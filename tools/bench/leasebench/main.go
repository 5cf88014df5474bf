// Command leasebench measures leases and locks over HTTP, in Shoal and through etcd's JSON gateway, in turns,
// and locks with the libraries for Go. tools/bench/leases.sh starts both clusters and runs it.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/internal/wait"
)

func main() {
	own, other := flag.String("shoal", "", "URL of Shoal's gateway"), flag.String("etcd", "", "URL of etcd's leader")
	length, turns := flag.Duration("time", 3*time.Second, "length of a run"), flag.Int("turns", 3, "runs of each kind")
	living := flag.Int("living", 0, "compare nothing, and keep this many leases of Shoal alive for a minute")
	pd := flag.String("pd", "", "address of Shoal's scheduler")
	onlyGo := flag.Bool("go", false, "measure only the libraries for Go")
	flag.Parse()
	var err error
	if *living > 0 {
		err = keepAlive(shoal(*own), *living)
	} else {
		fmt.Printf("%-34s %8s %9s %9s %6s\n", "", "clients", "Shoal 1/s", "etcd 1/s", "ratio")
		err = compareLibraries([2]library{shoalLibrary(*pd), etcdLibrary(*other)}, *length, *turns)
		if err == nil && !*onlyGo {
			err = compare([]system{shoal(*own), etcd(*other)}, *length, *turns)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// workload is one operation of a client that has a lease.
type workload func(s system, lease string) error

// compare prints median rates. The grants come last, because their leases remain.
func compare(systems []system, length time.Duration, turns int) error {
	for _, w := range []struct {
		name string
		do   workload
	}{{"renewals", system.renew}, {"handovers", system.lockAndUnlock}, {"grants", func(s system, _ string) error {
		_, err := s.grant(time.Hour)
		return err
	}}} {
		for _, clients := range []int{1, 64} {
			err := printRow(w.name, clients, turns, func(system int) (float64, error) {
				return measure(systems[system], w.do, clients, length)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// printRow measures Shoal, which is system 0, and etcd in turns, and prints their median rates.
func printRow(name string, clients, turns int, measure func(system int) (float64, error)) error {
	var rates [2][]float64
	for i := range 2 * turns {
		rate, err := measure(i % 2)
		if err != nil {
			return errors.Annotate(err, name)
		}
		rates[i%2] = append(rates[i%2], rate)
		slices.Sort(rates[i%2])
	}
	a, b := rates[0][turns/2], rates[1][turns/2]
	fmt.Printf("%-34s %8d %9.0f %9.0f %6.2f\n", name, clients, a, b, a/b)
	return nil
}

// maxOperations ends a run early, so that the grants of three turns stay below the limit of a keyspace.
const maxOperations = 15_000

func measure(s system, do workload, clients int, length time.Duration) (rate float64, err error) {
	operations := make([]operation, clients)
	for i := range operations {
		lease, err := s.grant(time.Hour)
		if err != nil {
			return 0, err
		}
		operations[i] = func() error { return do(s, lease) }
	}
	return repeat(operations, length)
}

// operation is what one client repeats.
type operation func() error

func repeat(operations []operation, length time.Duration) (rate float64, err error) {
	var done atomic.Int64
	var group errgroup.Group
	began := time.Now()
	for _, do := range operations {
		group.Go(func() (err error) {
			for err == nil && time.Since(began) < length && done.Load() < maxOperations {
				err = do()
				done.Add(1)
			}
			return err
		})
	}
	err = group.Wait()
	return float64(done.Load()) / time.Since(began).Seconds(), err
}

// keepAlive renews leases with a TTL of 30 s every 10 s, or as often as the cluster allows. It fails if a
// lease ends.
func keepAlive(s system, n int) error {
	const clients, rounds, every = 128, 7, 10 * time.Second
	leases, began := make([]string, n), time.Now()
	group, ctx := errgroup.WithContext(context.Background())
	for client := range clients {
		group.Go(func() (err error) {
			for round := range rounds {
				for i := client; i < n && err == nil && ctx.Err() == nil; i += clients {
					wait.Sleep(ctx, time.Duration(round*n+i)*every/time.Duration(n)-time.Since(began))
					if round == 0 {
						leases[i], err = s.grant(3 * every)
					} else {
						err = s.renew(leases[i])
					}
				}
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	fmt.Printf("%d leases have lived, with a renewal every %.1f s\n", n, time.Since(began).Seconds()/rounds)
	return nil
}
