//go:build e2e

// Package client tests package shoal on real processes.
package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

const (
	// timeout limits each wait of a test, and often is the pause between two looks or two transactions.
	timeout, often = 2 * time.Minute, 10 * time.Millisecond
	// short is the timeout of a transaction that does not outlast a fault, and so may be undetermined.
	short = 300 * time.Millisecond
)

func open(t *testing.T, c *process.Cluster) *shoal.DB {
	db, err := shoal.Open(t.Context(), c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// TestFaults runs a bank, two counters and the bookings of two rooms through kills, pauses and lost answers.
// One counter and one room lie in a single region, and the others in two.
func TestFaults(t *testing.T) {
	tap := process.NewTap(t, "unused")
	c := process.Setup{Schedulers: size.Pick(1, 3), Stores: 3, Tap: tap}.Start(t, process.Binary(t))
	dbs := []*shoal.DB{open(t, c), open(t, c)}
	openAccounts(t, dbs[0])
	c.Split(string(account(accounts/2)), "count/wide/b", "room/wide/5")
	c.WaitSettled()
	t.Run("LostAnswers", func(t *testing.T) { lostAnswers(t, dbs[0], tap) })

	d := newDrill(t)
	d.bank(c, dbs)
	counters := []*counter{{keys: []string{"count/one"}}, {keys: []string{"count/wide/a", "count/wide/b"}}}
	for _, db := range dbs {
		for _, n := range counters {
			d.run(n.keys[0], func(ctx context.Context) error { return n.add(ctx, db) })
		}
		for _, room := range []string{"room/one/", "room/wide/"} {
			d.run(room, func(ctx context.Context) error { return book(ctx, t, db, room) })
		}
	}
	d.awaitProgress(d.workers)
	t.Run("ALongTransaction", func(t *testing.T) { aLongTransaction(t, d, dbs[0]) })
	for round := range size.Pick(1, 20) {
		d.disturb(c, tap, round)
	}
	d.awaitProgress(d.workers)
	d.stop()

	require.NoError(t, audit(within(t), t, dbs[0]))
	for _, n := range counters {
		n.check(t, dbs[0])
	}
	for _, room := range []string{"room/one/", "room/wide/"} {
		require.NoError(t, book(within(t), t, dbs[0], room))
	}
}

// disturb causes each fault once, and lets the workers advance after it.
func (d *drill) disturb(c *process.Cluster, tap *process.Tap, round int) {
	// A transfer may wait for the TTL of another one's locks, so the gate does not wait for the bank each time.
	awaited := size.Pick(slices.Concat(d.named("count/"), d.named("room/")), d.workers)
	for range 2 {
		tap.LoseAnswers(process.StorePorts)
		d.awaitProgress(awaited)
	}
	killed := c.Stores[c.Leading(round%3)]
	killed.Kill()
	killed.Start()
	d.awaitProgress(awaited)
	c.WaitWhole()

	paused := c.Stores[c.Leading(round%3)]
	paused.Suspend()
	d.awaitProgress(awaited)
	paused.Resume()

	scheduler := c.Schedulers[round%len(c.Schedulers)]
	scheduler.Kill()
	scheduler.Start()
	d.awaitProgress(awaited)
}

// lostAnswers loses the answer to each commit. Update must find out the outcome, and add exactly once.
func lostAnswers(t *testing.T, db *shoal.DB, tap *process.Tap) {
	rounds := size.Pick(8, 200)
	for range rounds {
		lose := sync.OnceFunc(func() { tap.LoseAnswers(process.StorePorts) })
		require.NoError(t, db.Update(within(t), func(tx *shoal.Tx) error {
			defer lose()
			return tx.Add([]byte("count/lost"), 1)
		}))
	}
	value, err := db.Get(within(t), []byte("count/lost"))
	require.NoError(t, err)
	require.Equal(t, strconv.Itoa(rounds), string(value))
}

// drill runs workers, each of which repeats one kind of transaction.
type drill struct {
	t       *testing.T
	over    atomic.Bool
	running sync.WaitGroup
	workers []*worker
}

type worker struct {
	name      string
	succeeded atomic.Int64
	failure   atomic.Pointer[error] // the latest one
}

func newDrill(t *testing.T) *drill {
	d := &drill{t: t}
	t.Cleanup(d.stop)
	return d
}

func (d *drill) run(name string, do func(context.Context) error) {
	w := &worker{name: name}
	d.workers = append(d.workers, w)
	d.running.Go(func() {
		pace := time.NewTicker(often) // leaves time for other tests
		defer pace.Stop()
		for ; !d.over.Load() && !d.t.Failed(); <-pace.C {
			ctx, cancel := context.WithTimeout(d.t.Context(), timeout)
			if err := do(ctx); err != nil {
				w.failure.Store(&err)
			} else {
				w.succeeded.Add(1)
			}
			cancel()
		}
	})
}

// named returns the workers whose names have a prefix.
func (d *drill) named(prefix string) []*worker {
	return slices.DeleteFunc(slices.Clone(d.workers), func(w *worker) bool { return !strings.HasPrefix(w.name, prefix) })
}

// awaitProgress waits until each of some workers has both begun and committed a transaction.
func (d *drill) awaitProgress(workers []*worker) {
	d.t.Helper()
	goals := make([]int64, len(workers))
	for i, w := range workers {
		goals[i] = w.succeeded.Load() + 2
	}
	for i, w := range workers {
		reached := func() bool { return w.succeeded.Load() >= goals[i] || d.t.Failed() }
		if !assert.Eventually(d.t, reached, timeout, often, "%s does not advance", w.name) && w.failure.Load() != nil {
			d.t.Log(*w.failure.Load())
		}
		if d.t.Failed() {
			d.t.FailNow()
		}
	}
}

func (d *drill) stop() {
	d.over.Store(true)
	d.running.Wait()
}

// counter adds to all its keys in each transaction.
type counter struct {
	keys                              []string
	begun, acknowledged, undetermined atomic.Int64
}

func (n *counter) add(ctx context.Context, db *shoal.DB) error {
	if n.begun.Add(1)%2 == 0 {
		limited, cancel := context.WithTimeout(ctx, short)
		defer cancel()
		ctx = limited
	}
	err := db.Update(ctx, func(tx *shoal.Tx) (err error) {
		for _, key := range n.keys {
			err = errors.Join(err, tx.Add([]byte(key), 1))
		}
		return err
	})
	if err == nil {
		n.acknowledged.Add(1)
	} else if errors.Is(err, shoal.ErrUndetermined) {
		n.undetermined.Add(1)
	}
	return err
}

func (n *counter) check(t *testing.T, db *shoal.DB) {
	least, most := n.acknowledged.Load(), n.acknowledged.Load()+n.undetermined.Load()
	t.Logf("%s: %d begun, %d acknowledged, %d undetermined", n.keys[0], n.begun.Load(), least, most-least)
	require.NoError(t, db.View(within(t), func(tx *shoal.Tx) error {
		first, _ := tx.Get([]byte(n.keys[0])) // View returns the errors of reads
		last, _ := tx.Get([]byte(n.keys[len(n.keys)-1]))
		sum, err := strconv.ParseInt(string(first), 10, 64)
		if err == nil && (sum < least || sum > most || string(first) != string(last)) {
			return fmt.Errorf("%q have %s and %s, and must have one sum from %d to %d", n.keys, first, last, least, most)
		}
		return err
	}))
}
