package sweeper

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/receipt"
	"github.com/shoal-kv/shoal/scheduler/api"
)

const (
	openTimeout, countTimeout = 10 * time.Second, time.Minute
	// countEvery is the pause between two counts of the leases, or countShare times the duration of a count if
	// that is longer.
	countEvery, countShare = 5 * time.Second, 50
	// unmarkedWithin is the time in which the scheduler removes the mark of a restored keyspace without leases.
	unmarkedWithin = 3 * time.Second
)

// keyspace sweeps one keyspace, with one goroutine for each index, one for orphans, and one that counts.
type keyspace struct {
	name     string
	restored bool
	caughtUp uint64
	log      *zap.Logger
	warnings rate.Sometimes
	stop     context.CancelFunc

	mu sync.Mutex
	// swept has the time up to which each index has been processed.
	swept map[lease.Index]time.Time
	// last is the report without Overdue. failed is the time of its error.
	last   api.LeaseReport
	failed time.Time
}

func newKeyspace(mark api.LeaseMark, log *zap.Logger) *keyspace {
	now := time.Now()
	return &keyspace{
		name: mark.Keyspace, restored: mark.Restored != 0, caughtUp: mark.CaughtUp,
		log: log, warnings: rate.Sometimes{Interval: time.Minute},
		swept: map[lease.Index]time.Time{lease.Living: now, lease.Ended: now, lease.Expiring: now},
	}
}

func (k *keyspace) report() api.LeaseReport {
	k.mu.Lock()
	defer k.mu.Unlock()
	r := k.last
	for _, at := range k.swept {
		r.Overdue = max(r.Overdue, time.Since(at))
	}
	if time.Since(k.failed) > r.Overdue { // all indexes have passed the time of the error
		r.Error = ""
	}
	return r
}

// fail records an error. The report has only its code, because its text may contain users' keys, and
// everybody with the right monitor sees the health.
func (k *keyspace) fail(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	k.warnings.Do(func() { k.log.Warn("leases cannot be ended at present", zap.Error(err)) })
	k.mu.Lock()
	defer k.mu.Unlock()
	k.last.Error, k.failed = errcode.Of(err).String(), time.Now()
}

// run sweeps until ctx ends. It calls started once the keyspace is likely to keep its mark.
func (k *keyspace) run(ctx context.Context, o client.Options, started func()) {
	for running := true; running; running = wait.Sleep(ctx, time.Second) {
		if err := k.connectAndSweep(ctx, o, started); err != nil {
			k.fail(ctx, err)
		}
	}
}

func (k *keyspace) connectAndSweep(ctx context.Context, o client.Options, started func()) error {
	cluster, err := client.New(o)
	if err != nil {
		return err
	}
	defer cluster.Close()
	opening, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	c, err := kvclient.Open(opening, cluster, kvclient.Options{Keyspace: k.name})
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	defer time.AfterFunc(unmarkedWithin, started).Stop()

	var running sync.WaitGroup
	defer running.Wait()
	deciding, deleting := kvclient.WithSource(ctx, receipt.Renewal), kvclient.WithSource(ctx, receipt.Expiry)
	ended := make(chan struct{}, 1)
	running.Go(func() {
		k.sweep(deciding, c.LeaseStore(), lane{index: lease.Living, pause: lease.StepEvery, wakes: ended})
	})
	running.Go(func() { k.sweep(deleting, c.LeaseStore(), lane{index: lease.Ended, pause: time.Second, woken: ended}) })
	running.Go(func() { k.sweep(deleting, c.LeaseStore(), lane{index: lease.Expiring, pause: time.Second / 2}) })
	running.Go(func() { k.deleteOrphans(kvclient.WithSource(ctx, receipt.Orphans), c.LeaseStore()) })
	for pause := time.Duration(0); wait.Sleep(ctx, pause); {
		began := time.Now()
		empty, err := k.count(deleting, c)
		if pause = countEvery; err == nil && !empty { // the sweepers report the errors
			started()
			pause = min(max(pause, countShare*time.Since(began)), countTimeout)
		}
	}
	return nil
}

// count counts the leases, and reports whether the keyspace has no row that needs its mark.
func (k *keyspace) count(ctx context.Context, c *kvclient.Client) (empty bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	s, err := c.Snapshot(ctx, kvclient.Level{})
	if err != nil {
		return false, err
	}
	n, err := c.Count(ctx, s, kvclient.Scan{Range: lease.Rows(), Receipts: true})
	if err == nil && n == 0 {
		var rows []kvclient.Row
		rows, _, err = c.Page(ctx, s, kvclient.Scan{Range: k.rowsThatNeedTheMark(), Receipts: true, KeysOnly: true}, 1)
		empty = len(rows) == 0
	}
	if err != nil {
		return false, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.last.Leases, k.last.EmptyAt = n, 0; empty {
		k.last.EmptyAt = s.TS
	}
	return empty, nil
}

// rowsThatNeedTheMark includes the receipts of a restored keyspace, because only the mark shows that the
// restore has changed their versions.
func (k *keyspace) rowsThatNeedTheMark() keyrange.Range {
	if k.restored {
		return keyrange.Prefix([]byte(receipt.Prefix))
	}
	return lease.Everything()
}
