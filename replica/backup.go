package replica

import (
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Snapshot writes the state of this host to w, in the form of StateMachine.Snapshot, when it is as recent as
// c demands. The group continues meanwhile. The Status describes the state that was written. When ctx ends,
// the next write fails.
func (g *Group) Snapshot(ctx context.Context, c Consistency, w io.Writer) (Status, error) {
	defer g.wakeUp() // the host's own snapshot may have waited for this one
	var write func(io.Writer) error
	var s Status
	err := g.awaitSnapshots(ctx, func() (err error) {
		write, s, err = g.freeze(ctx, c)
		return err
	})
	if err == nil {
		to := &checkedWriter{ctx: ctx, to: w}
		if err = write(to); err == nil {
			err = to.err
		}
	}
	return s, errors.Annotate(err, "the snapshot was not written")
}

// awaitSnapshots repeats f, which takes a snapshot, while it fails with ErrSnapshotInProgress. It does not
// hold applyLock while it waits, so commands continue.
func (g *Group) awaitSnapshots(ctx context.Context, f func() error) error {
	err := f()
	if !stderrors.Is(err, ErrSnapshotInProgress) {
		return err
	}
	g.freezers.Add(1)
	defer g.wakeUp()
	defer g.freezers.Add(-1)
	for stderrors.Is(err, ErrSnapshotInProgress) {
		if !wait.Sleep(ctx, retryPause) {
			return fmt.Errorf("%w (%w)", err, ctx.Err())
		}
		err = f()
	}
	return err
}

func (g *Group) freeze(ctx context.Context, c Consistency) (func(io.Writer) error, Status, error) {
	c, err := g.enterAt(ctx, c)
	if err != nil {
		return nil, Status{}, err
	}
	s := g.Status()
	s.Consistency = c
	var write func(io.Writer) error
	outcome := make(chan error, 1)
	err = g.delegate(ctx, func() error {
		return g.guard(func() (err error) {
			if write, err = g.machine.Snapshot(); err == nil {
				g.running.Go(func() { g.abandon(write, <-outcome) })
			}
			return err
		})
	})
	outcome <- err
	if err != nil {
		return nil, s, err
	}
	return write, s, nil
}

// abandon ends a snapshot whose caller has left with this error, unless it is nil. A state machine may hold a
// lock or a transaction until write returns.
func (g *Group) abandon(write func(io.Writer) error, cause error) {
	if cause != nil {
		_ = g.guard(func() error { return write(&checkedWriter{err: cause}) })
		g.wakeUp()
	}
}

// delegate calls f in a goroutine, which takes over Group.applyLock from the caller and releases it after f.
// So the caller can return when ctx ends, although the state machine hangs.
func (g *Group) delegate(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	g.running.Go(func() {
		defer g.leave()
		done <- f()
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-g.ended:
		return g.cause()
	}
}

// checkedWriter fails when its context has ended. It keeps the first error, which a state machine may ignore.
type checkedWriter struct {
	ctx context.Context
	to  io.Writer
	err error
}

func (w *checkedWriter) Write(p []byte) (n int, _ error) {
	if w.err == nil {
		w.err = w.ctx.Err()
	}
	if w.err == nil {
		n, w.err = w.to.Write(p)
	}
	return n, w.err
}

const (
	// uploadSize is the size of the parts in which Restore sends a state.
	uploadSize = 1 << 20
	// discardTime limits the attempts to delete the parts of a Restore that has failed.
	discardTime = 5 * time.Second
)

// Restore replaces the state on all members by one that Snapshot has written, or that has the same form. All
// members replace their state between the same two commands, but the restore has no Index of its own. After
// an error, OutcomeOf returns whether it may still take effect.
//
// The state machine of this host restores r first as a trial, and then its former state again. So if r fails,
// or the state machine refuses it, Restore is rejected and changes nothing. This host applies no commands
// during the trial. Only ctx limits the time that the state machines take.
//
// Entry.Index continues with this group's own count, which begins at 1 in a new group. If the state contains
// indexes, use RestoreAbove.
func (g *Group) Restore(ctx context.Context, r io.Reader) error { return g.RestoreAbove(ctx, r, 0) }

// maxLeastIndex leaves room for the commands after a RestoreAbove.
const maxLeastIndex = 1 << 62

// RestoreAbove is like Restore, and gives all later commands an Index above index. Pass the index of the last
// command in the state, such as Status.Applied from Snapshot. A state machine that ignores the commands up to
// the index in its state, or uses indexes as versions, needs this when the state comes from another group.
//
// Unless index is 0, all members must support it; see ErrUnsupported.
func (g *Group) RestoreAbove(ctx context.Context, r io.Reader, index uint64) error {
	if index > maxLeastIndex {
		return &Error{Rejected, errors.Errorf("the index is %d, but must be at most 2^62", index)}
	}
	term, err := g.leaderTerm(ctx)
	if err == nil && index > 0 { // the leader checks this too, but only after the upload
		g.askOutdated(ctx)
		err = g.h.checkExtended(g.view().Region)
	}
	if err != nil {
		return &Error{Rejected, err}
	}
	s := &sender{g: g, ctx: ctx}
	defer s.close()
	outcome, err := machine.Replace(s, r, index, term, newNumber(), uploadSize)
	for s.accepted && outcome == machine.Rejected && stderrors.Is(err, ErrTermChanged) {
		outcome, err = s.repeat(index)
	}
	if err != nil {
		return &Error{Outcome(outcome), err}
	}
	return nil
}

// sender implements machine.Sender for a call of Restore.
type sender struct {
	g   *Group
	ctx context.Context
	// data has the upload that restore names, from the beginning of the trial on. accepted is set when the trial
	// has succeeded.
	data     engine.Snapshot
	restore  machine.Command
	accepted bool
}

// repeat uploads the accepted state again after the term has changed, because an upload counts only in its
// own term. A long trial on the leader causes such a change: the host hands the leadership over, so that
// other commands need not wait.
func (s *sender) repeat(index uint64) (outcome machine.Outcome, err error) {
	term, err := s.g.leaderTerm(s.ctx)
	if err != nil {
		return machine.Rejected, err
	}
	outcome = machine.Rejected
	unread := s.g.applier.Load().ReadUpload(s.data, &s.restore, func(r io.Reader) error {
		outcome, err = machine.Replace(s, r, index, term, newNumber(), uploadSize)
		return nil
	})
	if outcome == machine.Rejected {
		err = cmp.Or(s.g.cause(), err, unread)
	}
	return outcome, err
}

func (s *sender) close() {
	if s.data != nil {
		_ = s.data.Close()
		s.data = nil
		s.g.h.running.Done()
	}
}

func (s *sender) Send(c *machine.Command, term uint64) (machine.Outcome, error) {
	_, err := s.g.apply(s.ctx, &call{Command: *c, term: term})
	if failed := new(Error); stderrors.As(err, &failed) {
		return machine.Outcome(failed.Outcome), failed.Err
	}
	return machine.Outcome(OutcomeOf(err)), err
}

func (s *sender) Try(c *machine.Command) error {
	if s.accepted {
		return nil
	}
	err := s.g.awaitSnapshots(s.ctx, func() error { return s.try(c) })
	s.accepted = err == nil
	return err
}

func (s *sender) try(c *machine.Command) error {
	s.close()
	g, restore := s.g, *c
	if _, err := g.enterAt(s.ctx, Linearizable); err != nil {
		return err
	}
	if !g.h.hold() {
		g.leave()
		return cmp.Or(g.cause(), ErrClosed)
	}
	s.data, s.restore = g.h.data.NewSnapshot(), restore
	return g.delegate(s.ctx, func() error {
		a := g.applier.Load()
		refusal := g.guard(func() error { return a.Try(g.h.data, &restore) })
		if g.over() {
			return g.cause()
		}
		err := g.guard(func() error { return a.Prepare(g.h.data) })
		g.judge(a, err)
		if err != nil {
			g.wakeUp() // for the next attempt
			return cmp.Or(refusal, g.Err())
		}
		return refusal
	})
}

// Discard continues when the caller's context has ended.
func (s *sender) Discard(c *machine.Command) {
	if !s.g.queue.enter() {
		return
	}
	done := make(chan struct{})
	go func() {
		defer s.g.queue.users.Done()
		defer close(done)
		ctx, cancel := context.WithTimeout(context.Background(), discardTime)
		defer cancel()
		_, _ = s.g.apply(ctx, &call{Command: *c}) // otherwise the first snapshot of a later term deletes the parts
	}()
	select {
	case <-done:
	case <-s.ctx.Done():
	}
}

// leaderTerm waits for a leader, and returns its term.
func (g *Group) leaderTerm(ctx context.Context) (term uint64, err error) {
	for s := range g.Watch(ctx) {
		switch {
		case s.Err != nil:
			return 0, s.Err
		case g.isOut():
			return 0, ErrRemoved
		case s.Leader.Addr != "":
			return s.Term, nil
		}
	}
	if ctx.Err() != nil {
		return 0, noLeader(ctx)
	}
	return 0, g.Err()
}
