//go:build e2e

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/shoaltest"
)

// The load of BenchmarkSpool. Both ways take turns, so that changes of the machine affect both.
const (
	rateClients = 64
	rateRows    = 100
	rateTurns   = 6 // of each way; the first one is not counted
	rateTurn    = 4 * time.Second
)

// BenchmarkSpool compares quorum writes through a spool with the same transactions by TiKV's client:
// `make measure NAME=spool-rate`.
func BenchmarkSpool(b *testing.B) {
	c := shoaltest.Start(b, shoaltest.OnDisk())
	client, err := rawclient.OpenTxn(b.Context(), c.PD(), rpc.Files{}, false)
	require.NoError(b, err)
	defer client.Close()
	s := startSpool(b, c.PD())
	http.DefaultTransport.(*http.Transport).MaxIdleConnsPerHost = rateClients
	row := func() (key, value string) { return fmt.Sprintf("user%016x", rand.Uint64()), strings.Repeat("v", 100) }
	ways := []struct {
		name  string
		write func(ctx context.Context) error
		rows  int64
	}{
		{name: "client", write: func(ctx context.Context) error {
			txn, err := client.Begin()
			for range rateRows {
				if err == nil {
					key, value := row()
					err = txn.Set([]byte(key), []byte(value))
				}
			}
			if err != nil {
				return err
			}
			return txn.Commit(ctx)
		}},
		{name: "spool", write: func(context.Context) error {
			var body strings.Builder
			for range rateRows {
				key, value := row()
				fmt.Fprintf(&body, `{"key":"%s","value":"%s"}`+"\n", key, value)
			}
			code, answer, err := s.write("quorum", body.String())
			if err == nil && code != http.StatusOK {
				err = fmt.Errorf("%d %s", code, answer)
			}
			return err
		}},
	}
	for b.Loop() {
		for turn := range rateTurns {
			for i := range ways {
				n := clientsWrite(b, ways[i].write)
				if turn > 0 {
					ways[i].rows += n
				}
			}
		}
	}
	seconds := float64(b.N) * (rateTurns - 1) * rateTurn.Seconds()
	for _, way := range ways {
		b.ReportMetric(float64(way.rows)/seconds, way.name+"-rows/s")
	}
	b.ReportMetric(100*float64(ways[1].rows)/float64(ways[0].rows), "%-of-client")
}

// clientsWrite returns the number of rows that all clients write during one turn.
func clientsWrite(b *testing.B, write func(context.Context) error) int64 {
	var rows atomic.Int64
	var clients sync.WaitGroup
	end := time.Now().Add(rateTurn)
	for range rateClients {
		clients.Go(func() {
			for time.Now().Before(end) {
				if err := write(b.Context()); err != nil {
					b.Error(err)
					return
				}
				rows.Add(rateRows)
			}
		})
	}
	clients.Wait()
	return rows.Load()
}
