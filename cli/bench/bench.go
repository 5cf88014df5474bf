// Package bench (internal) implements `shoal bench`, which measures a cluster under load, as clients see it.
//
// Concurrent clients use the public client library. By default the loop is closed: a client begins an
// operation when its previous one has ended. That finds the cluster's maximum throughput. With a rate the
// loop is open: operation n is due at n/rate, whether or not the cluster keeps up, and its latency counts
// from that time. A stall of the cluster therefore counts for every operation that was due in it (no
// coordinated omission). See drive.go.
//
// A run loads the records, warms up, and measures. For raw with --check it then reads every key back and
// compares it with the acknowledged writes (ledger.go); for txn it compares totals of snapshots (audit.go). A
// workload defines the operations: raw.go, txn.go, ycsb.go with the distributions of keys.go. Operation n
// depends only on the seed and n, so that two runs send the same operations. Outcomes go to record.go, from
// there each second to the terminal (screen.go), and at the end into a Result (report.go).
//
// Besides operations per second, a run reports the CPU time per operation of the client and of the servers,
// if these run on this machine. This figure depends on the code, and not on the other load of the machine.
package bench

import (
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"time"

	"github.com/pingcap/errors"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/rpc"
)

// Options configure the load of a run, for any workload.
type Options struct {
	PD string // schedulers, host:port,…
	// Security names the certificate files for a cluster with TLS.
	Security rpc.Files
	// Keyspace has the keys of the run; empty means API version 1.
	Keyspace string
	// Clients is the maximum number of concurrent operations.
	Clients int
	// Rate is the number of operations that are due per second; 0 means as many as the clients can do.
	Rate     float64
	Warmup   time.Duration
	Duration time.Duration
	// Seed determines the operations.
	Seed uint64
	// Prefix is the beginning of all keys of the run.
	Prefix string
	// Progress receives one line per second; nil means no lines.
	Progress io.Writer
	Verbose  bool
}

const (
	maxClients = 100_000
	maxRate    = 1e6
	maxKeys    = 100_000_000
	maxValue   = 4 << 20
)

func (o *Options) validate() error {
	switch {
	case o.Clients < 1 || o.Clients > maxClients:
		return errors.Errorf("--clients is %d; it must be between 1 and %d", o.Clients, maxClients)
	case o.Rate < 0 || (o.Rate > 0 && o.Rate < 0.01) || o.Rate > maxRate:
		return errors.Errorf("--rate is %g; it must be between 0.01 and %.0f operations per second, or 0 for a closed loop",
			o.Rate, maxRate)
	case o.Duration <= 0:
		return errors.Errorf("--duration is %v; it must be more than nothing", o.Duration)
	case o.Warmup < 0:
		return errors.Errorf("--warmup is %v; it must not be negative", o.Warmup)
	case o.Prefix == "":
		return errors.New("--prefix is empty; the keys of a run need one, so that they do not meet others")
	}
	return nil
}

// kvClient is the part of the client library that a run of raw keys needs.
type kvClient interface {
	recordClient
	BatchGet(ctx context.Context, keys [][]byte, options ...rawkv.RawOption) ([][]byte, error)
}

// recordClient is what YCSB needs.
type recordClient interface {
	Get(ctx context.Context, key []byte, options ...rawkv.RawOption) ([]byte, error)
	Put(ctx context.Context, key, value []byte, options ...rawkv.RawOption) error
	BatchPut(ctx context.Context, keys, values [][]byte, options ...rawkv.RawOption) error
	Scan(ctx context.Context, start, end []byte, limit int, options ...rawkv.RawOption) (keys, values [][]byte, err error)
}

// openBy limits the time for connecting; without it, the client would try for longer than a user wants to
// wait.
const openBy = 15 * time.Second

// connected opens a client of the cluster, and passes it to run with the addresses of the cluster's servers.
func connected[C io.Closer](ctx context.Context, o Options,
	open func(ctx context.Context, keyspace, pd string, files rpc.Files, verbose bool) (C, error),
	run func(C, *servers) (*Result, error),
) (*Result, error) {
	opening, cancel := context.WithTimeout(ctx, openBy)
	client, err := open(opening, o.Keyspace, o.PD, o.Security, o.Verbose)
	cancel()
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }() // all operations have ended
	servers, err := findServers(ctx, o.PD, o.Security)
	if err != nil {
		return nil, err
	}
	r, err := run(client, servers)
	if stderrors.Is(err, errHangs) {
		err = fmt.Errorf("%w; `shoal ctl --pd %s store` shows which are up", err, o.PD)
	}
	return r, err
}
