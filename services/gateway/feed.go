package gateway

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sort"
	"sync"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/watchprogress"
	"github.com/shoal-kv/shoal/internal/watchsort"
	"github.com/shoal-kv/shoal/watch"
)

// A feed for each watcher would make the stores send each change 10,000 times. So the watchers of a prefix
// share one feed, which appends the changes to a log in memory. A watcher is only a position in that log. The
// feed never waits for a watcher: it drops the oldest changes, and a watcher that is behind them catches up
// from the stores (advance.go).
//
// For transactions, a position is a commit timestamp, so it means the same at every gateway. Raw keys have no
// timestamps, and their feed numbers its changes.

const (
	// keptBytes is the size of a log. The changes of the last batch always stay.
	keptBytes = 16 << 20
	// maxPending limits the changes above the resolved timestamp.
	maxPending = 64 << 20
	// eventBytes is the size after which an event ends, at the next timestamp.
	eventBytes = watchprogress.BatchBytes
)

// change is an entry of a log.
type change struct {
	position uint64
	kvclient.Row
	// commitTS is 0 for a raw key. old is nil unless the feed has old values.
	commitTS uint64
	old      []byte
	// text is the row as JSON in the usual encoding, or nil for a large row.
	text []byte
}

func (c *change) size() int { return c.Memory() + len(c.old) + len(c.text) }

func (c *change) describe() watchprogress.Item {
	return watchprogress.Item{CommitTS: c.position, Size: c.Memory() + len(c.old)}
}

var changeFormat = rowFormat{encoding: form.Text, value: true, version: true}

func newChange(from *watch.Change, of feedName) change {
	c := change{position: from.CommitTS, Row: kvclient.Row{Key: from.Key}, commitTS: from.CommitTS, old: from.Old}
	if !from.Deleted {
		if c.Value, c.Version = from.Value, kvclient.TxnVersion(from.CommitTS); c.Value == nil {
			c.Value = []byte{}
		}
		if of.raw {
			c.Version = kvclient.RawVersion(c.Value)
		}
	}
	if len(c.Key)+len(c.Value)+len(c.old) <= freeBytes {
		var text bytes.Buffer
		changeFormat.writeChange(&text, &c, of.old)
		c.text = bytes.Clone(text.Bytes())
	}
	return c
}

// view is the state of a feed at one moment. Watchers read it without a lock: entries of a log never change.
type view struct {
	// log has all changes after floor, up to head, in order.
	log         []change
	floor, head uint64
	// resolved is watch.Batch.Resolved.
	resolved uint64
	// done is set when a feed that catches up has ended, and err when a feed has failed.
	done bool
	err  error
	// changed is closed when a newer view wakes the watchers. A later resolved timestamp alone does not wake
	// them.
	changed chan struct{}
}

// after returns the part of the log for the next event of a watcher, and the position at its end. It returns
// no changes if none is for the watcher's keys. Several transactions can have the same commit timestamp, so
// a watcher that continues from the middle of one timestamp would miss the rest.
func (v *view) after(at uint64, keys keyrange.Range) (changes []change, end uint64) {
	rest := v.log[sort.Search(len(v.log), func(i int) bool { return v.log[i].position > at }):]
	n, size := watchprogress.BatchEnd(rest, func(c *change) watchprogress.Item {
		if !keys.Contains(c.Key) {
			return watchprogress.Item{CommitTS: c.position}
		}
		return c.describe()
	})
	if n < len(rest) {
		return rest[:n], rest[n-1].position
	}
	if size == 0 {
		rest = nil
	}
	return rest, max(at, v.head)
}

// feed has the recent changes of the keys with a prefix.
type feed struct {
	name feedName
	// until is 0, except in a feed that catches up: it has the changes after from, and ends near until.
	from, until uint64
	membership
	// accounted is the feed's memory, guarded by the pool's mu.
	accounted int

	// Only the feed's goroutine uses these. pending are the changes of transactions above resolved.
	// draining is set once a consumer's feed only serves the backlog in pending.
	pending  watchsort.Sorter
	logBytes int
	draining bool
	// more wakes that goroutine after wanted has changed.
	more chan struct{}

	mu  sync.Mutex
	now view
	// wanted is the greatest position after which a watcher has waited for changes.
	wanted uint64
	// waiters are the long polls for single keys.
	waiters map[string][]chan struct{}
}

func newFeed(name feedName, from, until uint64) *feed {
	return &feed{
		name: name, from: from, until: until, waiters: make(map[string][]chan struct{}),
		pending: watchsort.Sorter{Memory: maxPending, Backlog: name.held}, more: make(chan struct{}, 1),
		now: view{floor: from, head: from, changed: make(chan struct{})},
	}
}

func (f *feed) failure() error { return f.view().err }

func (f *feed) view() view {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.now
}

// publish replaces the view. With wake, it wakes the watchers.
func (f *feed) publish(v view, wake bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if wake {
		close(v.changed)
		v.changed = make(chan struct{})
	}
	f.now = v
}

// subscribe signals woken after each change of a key, and whenever one may have been missed.
func (f *feed) subscribe(key []byte, woken chan struct{}) (cancel func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiters[string(key)] = append(f.waiters[string(key)], woken)
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		rest := slices.DeleteFunc(f.waiters[string(key)], func(other chan struct{}) bool { return other == woken })
		if f.waiters[string(key)] = rest; len(rest) == 0 {
			delete(f.waiters, string(key))
		}
	}
}

// notify signals the subscribers of changed keys, or all subscribers.
func (f *feed) notify(changes []watch.Change, all bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	wake := func(waiters []chan struct{}) {
		for _, woken := range waiters {
			signal(woken)
		}
	}
	for i := range changes {
		wake(f.waiters[string(changes[i].Key)])
	}
	if all {
		for _, waiters := range f.waiters {
			wake(waiters)
		}
	}
}

// add adds a batch, and keeps about keep bytes of earlier changes.
func (f *feed) add(b *watch.Batch, keep int) (err error) {
	f.name.restrict(b)
	if len(b.Gaps) > 0 {
		return errcode.Errorf(errcode.TooOld, "keys may have changed without an event, by %s: scan again", b.Gaps[0].Cause)
	}
	v := f.view()
	var ready []change
	// When a feed of raw keys restarts, its batches contain present values, which watchers get from their own
	// scans. The feed reports no change for a key that was deleted during the interruption.
	restarts := f.name.raw && (len(b.Reset) > 0 || b.Resolved == 0 || v.resolved == 0)
	switch {
	case restarts:
		v.head++
		v.log, v.floor, f.logBytes = nil, v.head, 0
	case f.name.raw:
		for i := range b.Changes {
			v.head++
			ready = append(ready, newChange(&b.Changes[i], f.name))
			ready[i].position = v.head
		}
	default:
		ready, v.head, err = f.release(b)
	}
	if f.until == 0 || f.draining {
		f.trim(&v, keep)
	}
	for i := range ready {
		f.logBytes += ready[i].size()
	}
	v.log, v.resolved = append(v.log, ready...), b.Resolved
	enough := v.head >= f.until || f.logBytes >= keptBytes || f.pending.Exhausted() || f.draining
	v.done = f.until != 0 && enough && !f.pending.HasMore() && err == nil
	f.publish(v, len(ready) > 0 || restarts && v.resolved > 0 || v.done)
	f.notify(b.Changes, restarts && v.resolved > 0)
	if errors.Is(err, watchsort.ErrLimit) {
		return errcode.Errorf(errcode.TooOld, "more than %d MiB of changes wait for the resolved timestamp, because the "+
			"watch is far behind or a transaction is unfinished: scan again", maxPending>>20)
	}
	return err
}

// release adds the changes of transactions to pending, and returns those up to until in commit order.
// watch.Options.Sorted would do the same, but hide the other changes from the long polls for single keys.
func (f *feed) release(b *watch.Batch) (ready []change, until uint64, err error) {
	for _, c := range b.Changes {
		f.pending.Add(watchsort.Change(c))
	}
	sorted, until, err := f.pending.Release(b.Resolved)
	for i := range sorted {
		ready = append(ready, newChange((*watch.Change)(&sorted[i]), f.name))
	}
	return ready, until, err
}

// want records that a watcher waits for the changes after a position.
func (f *feed) want(after uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wanted = max(f.wanted, after)
	signal(f.more)
}

// drain moves the next part of a consumer's backlog to the log, once a watcher has read the whole log. If the
// feed ended with a full log like other feeds of past changes, the next one would sort the backlog again.
func (f *feed) drain(ctx context.Context, keep int) error {
	for f.draining = true; ; {
		f.mu.Lock()
		v, wanted := f.now, f.wanted
		f.mu.Unlock()
		if wanted >= v.head {
			return f.add(&watch.Batch{Resolved: v.resolved}, keep)
		}
		select {
		case <-f.more:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// trim drops the oldest positions of a log that is too large. It must copy the remaining changes, because
// watchers may still read the old slice. To copy rarely, it drops a quarter more than necessary.
func (f *feed) trim(v *view, keep int) {
	if f.logBytes <= keep {
		return
	}
	n := 0
	for ; n < len(v.log) && (f.logBytes > keep*3/4 || v.log[n].position == v.floor); n++ {
		v.floor, f.logBytes = v.log[n].position, f.logBytes-v.log[n].size()
	}
	v.log = append([]change(nil), v.log[n:]...)
}

// fail ends the feed. Watchers still get the changes in its log.
func (f *feed) fail(err error) {
	v := f.view()
	v.err = err
	f.publish(v, true)
	f.notify(nil, true)
}
