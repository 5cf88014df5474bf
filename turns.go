package shoal

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/tracing"
	"github.com/shoal-kv/shoal/internal/waitline"
)

// Without turns, 64 transactions that read and write one key would all read the same value, 63 would fail,
// and all of these would begin again. So after a conflict, transactions take turns at its key before they get
// their snapshot. If they write the key, it is hot, and they wait in the queue of its store together with
// those of other programs. Otherwise, or if the store has no queue, they wait in a line of their DB.

const (
	// turnTimeout limits the wait for a turn, after which a transaction runs without one. The holder may be
	// slow, or may be waiting for this transaction.
	turnTimeout = 2 * time.Second
	// A key is hot for hotFor after a conflict. A turn costs a round trip, so the key must cool down, although
	// that costs some conflicts if the contention lasts.
	hotFor     = 2 * time.Second
	maxHotKeys = 1024
)

// hotKeys are the keys at which writes of a DB have recently had conflicts.
type hotKeys struct {
	mu    sync.Mutex
	until map[string]time.Time
	// latest is the greatest time in until, or nil. Most programs have no contention, and need not lock mu.
	latest atomic.Pointer[time.Time]
}

func (h *hotKeys) add(key []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.until == nil || len(h.until) >= maxHotKeys { // a key that is still hot returns at its next conflict
		h.until = make(map[string]time.Time)
	}
	until := time.Now().Add(hotFor)
	h.until[string(key)] = until
	h.latest.Store(&until)
}

func (h *hotKeys) remove(key []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.until, string(key))
}

func (h *hotKeys) has(key []byte) bool {
	latest := h.latest.Load()
	if latest == nil || time.Until(*latest) <= 0 {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Until(h.until[string(key)]) > 0
}

// updateTurn is the turn of one call of Update. A call has at most one, so no cycle of waits can form.
type updateTurn struct {
	db    *DB
	local *waitline.Place[string]
	store kvclient.StoreTurn
}

func (t *updateTurn) isHeld() bool { return t.local != nil || t.store.Key() != nil }

func (t *updateTurn) isFor(key []byte) bool {
	return t.local != nil && t.local.Name == string(key) || bytes.Equal(t.store.Key(), key)
}

// take waits for the turn at a key, and gives up the turn at any other key.
func (t *updateTurn) take(ctx context.Context, key []byte) {
	if !t.isFor(key) {
		t.release(ctx)
	}
	_, span := tracing.Start(ctx, "shoal.turn")
	defer span.End()
	limited, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	if t.db.hot.has(key) {
		if t.store.Take(limited, key) {
			t.releaseLocal()
			return
		}
		t.db.hot.remove(key)
	}
	if t.local == nil {
		t.local = t.db.contended.Take(limited, string(key))
	}
}

// noteCommit is called after an attempt has tried to commit.
func (t *updateTurn) noteCommit(tx *Tx, err error) {
	switch key := t.store.Key(); {
	case key == nil:
	case !tx.txn.Writes(key): // transactions that only read a key need not wait for each other
		t.db.hot.remove(key)
	case err == nil:
		t.store.NoteWritten()
	}
	if key := contendedKey(err); key != nil && tx.txn.Writes(key) {
		t.db.hot.add(key)
	}
}

func (t *updateTurn) release(ctx context.Context) {
	t.releaseLocal()
	t.store.Leave(ctx)
}

func (t *updateTurn) releaseLocal() {
	t.local.Leave()
	t.local = nil
}
