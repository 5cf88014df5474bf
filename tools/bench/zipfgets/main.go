// Zipfgets reads the accounts of `shoal bench txn` with a zipfian distribution, and prints the gets per
// second. The popular keys are neighbours, unlike those of YCSB, so that only splits can spread the load.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal"
)

func main() {
	pd := flag.String("pd", "127.0.0.1:2379", "host:port of the scheduler")
	keys := flag.Uint64("keys", 100_000, "number of accounts")
	clients := flag.Uint64("clients", 192, "number of concurrent clients")
	duration := flag.Duration("duration", time.Minute, "how long to read")
	flag.Parse()
	gets, err := read(*pd, *keys, *clients, *duration)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Printf("%.0f\n", float64(gets)/duration.Seconds())
}

func read(pd string, keys, clients uint64, duration time.Duration) (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), duration+time.Minute)
	defer cancel()
	db, err := shoal.Open(ctx, []string{pd}, shoal.Options{})
	if err != nil {
		return 0, err
	}
	defer db.Close()
	var gets atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	end := time.Now().Add(duration)
	for client := range clients {
		ranks := rand.NewZipf(rand.New(rand.NewPCG(client, 0)), 1.01, 1, keys-1)
		group.Go(func() error {
			for time.Now().Before(end) {
				if _, err := db.Get(ctx, fmt.Appendf(nil, "bench/%019d", ranks.Uint64())); err != nil {
					return err
				}
				gets.Add(1)
			}
			return nil
		})
	}
	err = group.Wait()
	return gets.Load(), err
}
