package watch

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// A key that begins with r or x is an ordinary key until the cluster has keyspaces, and belongs to one of
// them afterwards. The first keyspace may be created during a watch. So a watcher without a keyspace asks the
// scheduler before its first batch, and again after it has received a key that a new keyspace could have.

// ownKeys is the state of a watcher that follows the keys outside of keyspaces.
type ownKeys struct {
	// keyspaces is set once the cluster is known to have keyspaces.
	keyspaces atomic.Bool
	// The other fields belong to the caller of Next. unchecked is a batch that waits for the scheduler's answer.
	asked     bool
	unchecked *Batch
}

// omits reports whether a key is known to belong to a keyspace.
func (o *ownKeys) omits(key []byte) bool {
	_, prefixed := keyspace.ModeOf(key)
	return prefixed && o.keyspaces.Load()
}

// nextOwn is Next, but omits the changes and gaps that belong to keyspaces.
func (w *Watcher) nextOwn(ctx context.Context) (Batch, error) {
	o := &w.own
	if o.unchecked == nil {
		b, err := w.next(ctx)
		if err != nil || w.isRaw() {
			return b, err
		}
		o.unchecked = &b
	}
	b := *o.unchecked
	doubtful := slices.ContainsFunc(b.Changes, ofEarlyKeyspace) || slices.ContainsFunc(b.Gaps, withinKeyspaces)
	if !o.keyspaces.Load() && (doubtful || !o.asked) {
		has, err := w.hasKeyspaces(ctx)
		if err != nil {
			return Batch{}, err
		}
		o.keyspaces.Store(has)
	}
	o.asked, o.unchecked = true, nil
	if o.keyspaces.Load() {
		b.Changes = slices.DeleteFunc(b.Changes, func(c Change) bool { return o.omits(c.Key) })
		b.Gaps = slices.DeleteFunc(b.Gaps, withinKeyspaces)
	}
	return b, nil
}

func (w *Watcher) isRaw() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.raw
}

// hasKeyspaces asks the schedulers until one answers, or until ctx or the watcher ends.
func (w *Watcher) hasKeyspaces(ctx context.Context) (bool, error) {
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.ctx, cancel)()
	for {
		has, err := w.pd.HasKeyspaces(asking)
		if err == nil {
			return has, nil
		}
		wait.Sleep(asking, askAgain)
		w.mu.Lock()
		err = cmp.Or(w.err, ctx.Err())
		w.mu.Unlock()
		if err != nil {
			return false, err
		}
	}
}

const askAgain = 200 * time.Millisecond

// ofEarlyKeyspace reports whether a change may belong to one of a cluster's first keyspaces. Their prefixes
// contain a zero byte, so keys that are text cause no request.
func ofEarlyKeyspace(c Change) bool {
	id, prefixed := keyspace.IDOf(c.Key)
	return prefixed && id <= math.MaxUint16
}

func withinKeyspaces(g Gap) bool {
	return keyspace.Raw.Contains(g.Start, g.End) || keyspace.Txn.Contains(g.Start, g.End)
}
