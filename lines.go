package shoal

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// lines lets the goroutines of one DB take turns, with a line for each key that has a holder or waiters.
type lines struct {
	mu    sync.Mutex
	byKey map[string]*line
	// count is the size of byKey. Most programs have no contention, and need not lock mu.
	count atomic.Int32
}

type line struct {
	of  *lines
	key string
	// turn has an element while somebody holds the turn. Blocked senders proceed in the order of arrival.
	turn chan struct{}
	// members counts the holder and the waiters. The mu of the lines guards it.
	members int
}

// turn is the first place in a line. The zero value is no turn.
type turn struct{ line *line }

// has reports whether a key has a line.
func (ls *lines) has(key []byte) bool {
	if ls.count.Load() == 0 {
		return false
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.byKey[string(key)] != nil
}

// take waits for a key's turn. It returns no turn if ctx ends first. A free turn needs no time.
func (ls *lines) take(ctx context.Context, key []byte) turn {
	l := ls.join(key)
	select {
	case l.turn <- struct{}{}:
		return turn{l}
	default:
	}
	select {
	case l.turn <- struct{}{}:
		return turn{l}
	case <-ctx.Done():
		l.leave()
		return turn{}
	}
}

func (ls *lines) takeWithin(ctx context.Context, key []byte, timeout time.Duration) turn {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return ls.take(ctx, key)
}

func (ls *lines) join(key []byte) *line {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byKey[string(key)]
	if l == nil {
		if ls.byKey == nil {
			ls.byKey = make(map[string]*line)
		}
		l = &line{of: ls, key: string(key), turn: make(chan struct{}, 1)}
		ls.byKey[l.key] = l
		ls.count.Add(1)
	}
	l.members++
	return l
}

func (l *line) leave() {
	l.of.mu.Lock()
	defer l.of.mu.Unlock()
	l.members--
	if l.members == 0 {
		delete(l.of.byKey, l.key)
		l.of.count.Add(-1)
	}
}

func (t *turn) isHeld() bool { return t.line != nil }

func (t *turn) isFor(key []byte) bool { return t.isHeld() && t.line.key == string(key) }

// release passes the turn to the next waiter. It does nothing without a turn.
func (t *turn) release() {
	if t.isHeld() {
		<-t.line.turn
		t.line.leave()
		t.line = nil
	}
}
