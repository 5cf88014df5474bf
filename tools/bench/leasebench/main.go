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

	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/internal/wait"
)

func main() {
	own, other := flag.String("shoal", "", "URL of Shoal's gateway"), flag.String("etcd", "", "URL of etcd's leader")
	length, turns := flag.Duration("time", 3*time.Second, "length of a run"), flag.Int("turns", 3, "runs of each kind")
	living := flag.Int("living", 0, "compare nothing, and keep this many leases of Shoal alive for a minute")
	pd := flag.String("pd", "", "address of Shoal's scheduler")
	onlyGo := flag.Bool("go", false, "measure only the libraries for Go")
	onlyHandovers := flag.Bool("handovers", false, "measure only 64 clients in Go, each with its own connection")
	asJSON := flag.Bool("json", false, "print each row as one line of JSON")
	flag.Parse()
	out, libraries := table{turns: *turns, json: *asJSON}, [2]library{shoalLibrary(*pd), etcdLibrary(*other)}
	var err error
	switch {
	case *living > 0:
		err = keepAlive(shoal(*own), *living)
	case *onlyHandovers:
		out.printHeader()
		err = compareLibraries(out, libraries, loads[len(loads)-1:], *length)
	default:
		out.printHeader()
		err = compareLibraries(out, libraries, loads, *length)
		if err == nil && !*onlyGo {
			err = compare(out, []system{shoal(*own), etcd(*other)}, *length)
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
func compare(out table, systems []system, length time.Duration) error {
	for _, w := range []struct {
		name string
		do   workload
	}{{"renewals", system.renew}, {"handovers", system.lockAndUnlock}, {"grants", func(s system, _ string) error {
		_, err := s.grant(time.Hour)
		return err
	}}} {
		for _, clients := range []int{1, 64} {
			err := out.printRow(w.name, clients, func(system int) (result, error) {
				return measure(systems[system], w.do, clients, length)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// maxOperations ends a run early, so that the grants of three turns stay below the limit of a keyspace.
const maxOperations = 15_000

func measure(s system, do workload, clients int, length time.Duration) (result, error) {
	operations := make([]operation, clients)
	for i := range operations {
		lease, err := s.grant(time.Hour)
		if err != nil {
			return result{}, err
		}
		operations[i] = func() (bool, error) { return true, do(s, lease) }
	}
	return repeat(operations, length)
}

// operation is what one client repeats. It reports whether this run counts for the rate.
type operation func() (counts bool, err error)

func repeat(operations []operation, length time.Duration) (result, error) {
	var done atomic.Int64
	var group errgroup.Group
	byClient, began := make([]int, len(operations)), time.Now()
	for i, do := range operations {
		group.Go(func() error {
			for time.Since(began) < length && done.Load() < maxOperations {
				counts, err := do()
				if err != nil {
					return err
				}
				if counts {
					done.Add(1)
					byClient[i]++
				}
			}
			return nil
		})
	}
	err := group.Wait()
	total := float64(done.Load())
	return result{
		Rate:       total / time.Since(began).Seconds(),
		LeastShare: float64(slices.Min(byClient)*len(byClient)) / max(total, 1),
	}, err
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
