package replica

import (
	"cmp"
	"context"
	"crypto/sha256"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
)

// maxComparisons limits the states that a replica keeps frozen for comparisons.
const maxComparisons = 8

// marks are the marks that a replica waits for. It implements machine.Observer.
type marks struct {
	g *Group
	// waiting has a *markWait for each number. Whoever removes one decrements count, when no state is frozen for
	// it any more.
	waiting sync.Map
	count   atomic.Int32
}

type markWait struct {
	ctx    context.Context
	fail   context.CancelCauseFunc
	answer chan checksumAnswer
}

// checksumAt returns the checksum of this host's state at a mark. It calls ready once it waits for the mark.
// The mark must not be proposed before that.
func (g *Group) checksumAt(ctx context.Context, mark uint64, ready func()) (none checksumAnswer, err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	if _, err := g.enterAt(ctx, Stale); err != nil { // a host that has just started restores its snapshot first
		return none, err
	}
	w := &markWait{ctx, fail, make(chan checksumAnswer, 1)}
	err = g.marks.add(mark, w)
	g.leave()
	if err != nil {
		return none, err
	}
	defer func() {
		if g.marks.waiting.CompareAndDelete(mark, w) {
			g.marks.count.Add(-1)
		}
	}()
	ready()
	for {
		select {
		case a := <-w.answer:
			return a, nil
		case <-ctx.Done():
			return none, context.Cause(ctx)
		case <-g.Done():
			return none, cmp.Or(g.Err(), ErrStopped)
		case <-time.After(watchPause):
			if g.removed.Load() {
				fail(ErrRemoved)
			} else if g.stuck.Load() {
				fail(errors.New("its state machine makes no progress"))
			}
		}
	}
}

// add begins to wait for a mark. The caller holds applyLock.
func (m *marks) add(mark uint64, w *markWait) error {
	if _, ok := m.g.machine.(ComparableMachine); !ok {
		return errors.Errorf("its %T is no replica.ComparableMachine", m.g.machine)
	}
	if _, used := m.waiting.Load(mark); used || m.count.Load() >= maxComparisons {
		return errors.Errorf("it is busy with other comparisons; the limit is %d", maxComparisons)
	}
	m.count.Add(1)
	m.waiting.Store(mark, w)
	return nil
}

// Marked freezes the state. Another goroutine computes the checksum without applyLock, so that a large state
// neither delays commands nor counts as a hang.
func (m *marks) Marked(mark, index uint64) {
	found, ok := m.waiting.LoadAndDelete(mark)
	if !ok {
		return
	}
	w, hash := found.(*markWait), sha256.New()
	write, err := m.g.machine.(ComparableMachine).CanonicalSnapshot()
	m.g.running.Go(func() {
		if err == nil {
			err = m.g.guard(func() error { return write(&checkedWriter{ctx: w.ctx, to: hash}) })
		}
		m.count.Add(-1)
		if err = cmp.Or(err, w.ctx.Err()); err != nil { // write may have ignored the error of its writer
			w.fail(err)
			return
		}
		w.answer <- checksumAnswer{index, hash.Sum(nil)}
	})
}

// Skipped ends all waits, because the snapshot may contain their marks.
func (m *marks) Skipped() {
	for _, w := range m.waiting.Range {
		w.(*markWait).fail(errors.New("it was behind, and has received a snapshot; compare again"))
	}
}
