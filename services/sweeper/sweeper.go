// Package sweeper (internal) ends the leases of a cluster, and deletes the keys whose TTL is over. It is the
// shell around the sweepers of package client/lease.
//
// It is a client like a gateway, but it runs in the process of each scheduler, so that no cluster lacks it.
// It works while that scheduler leads, and only in the keyspaces that have a mark there.
package sweeper

import (
	"context"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Scheduler is the scheduler of this process.
type Scheduler interface {
	ClientURL() string
	// ReportLeases returns the marks of the keyspaces to sweep.
	ReportLeases(map[api.LeaseMark]api.LeaseReport) []api.LeaseMark
}

const (
	reportEvery = 250 * time.Millisecond
	// maxStarting limits the keyspaces that have a client although they may have no leases. A restore marks all
	// keyspaces, and a thousand clients at once would exhaust the scheduler's memory.
	maxStarting = 16
)

// Start sweeps until stop is called. It sets o.PD itself.
func Start(s Scheduler, o client.Options) (stop func()) {
	_, o.PD, _ = strings.Cut(s.ClientURL(), "://")
	ctx, cancel := context.WithCancel(context.Background())
	all := &keyspaces{options: o, starting: make(chan struct{}, maxStarting)}
	all.running.Go(func() {
		for wait.Sleep(ctx, reportEvery) {
			all.follow(ctx, s.ReportLeases(all.reports()))
		}
	})
	return func() {
		cancel()
		all.running.Wait()
	}
}

// keyspaces are those that are being swept.
type keyspaces struct {
	options client.Options
	// byMark belongs to the goroutine of Start. A restore changes the mark, so its keyspace begins again with
	// new cursors.
	byMark   map[api.LeaseMark]*keyspace
	starting chan struct{}
	running  sync.WaitGroup
}

func (all *keyspaces) reports() map[api.LeaseMark]api.LeaseReport {
	reports := make(map[api.LeaseMark]api.LeaseReport, len(all.byMark))
	for mark, k := range all.byMark {
		reports[mark] = k.report()
	}
	return reports
}

// follow starts and stops keyspaces, so that exactly those with these marks are swept.
func (all *keyspaces) follow(ctx context.Context, marks []api.LeaseMark) {
	next := make(map[api.LeaseMark]*keyspace, len(marks))
	for _, mark := range marks {
		if next[mark] = all.byMark[mark]; next[mark] == nil {
			next[mark] = all.start(ctx, mark)
		}
	}
	for mark, k := range all.byMark {
		if next[mark] == nil {
			k.stop()
		}
	}
	all.byMark = next
}

func (all *keyspaces) start(ctx context.Context, mark api.LeaseMark) *keyspace {
	k := newKeyspace(mark, all.options.Logger.With(zap.String("keyspace", mark.Keyspace)))
	ctx, k.stop = context.WithCancel(ctx)
	all.running.Go(func() {
		select {
		case all.starting <- struct{}{}:
			started := sync.OnceFunc(func() { <-all.starting })
			defer started()
			k.run(ctx, all.options, started)
		case <-ctx.Done():
		}
	})
	return k
}
