package replica

import (
	"context"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Read calls view when the state of this host is as recent as c demands. No command is applied meanwhile, so
// view needs no lock. It must be short and must not keep what Apply changes. view may be nil. The Status
// describes the state that view sees. Read works on any host with a replica.
//
// Even a Stale read waits until the state machine has the commands that are on this host.
func (g *Group) Read(ctx context.Context, c Consistency, view func()) (Status, error) {
	c, err := g.enterAt(ctx, c)
	if err != nil {
		return Status{}, err
	}
	defer g.leave()
	if view != nil {
		view()
	}
	s := g.Status()
	s.Consistency = c
	return s, nil
}

// enterAt takes applyLock when the state is as recent as c demands, and returns the level that it has
// reached.
func (g *Group) enterAt(ctx context.Context, c Consistency) (Consistency, error) {
	if c == Leased {
		if v := g.view(); v != nil && v.HasLease(g.h.clock()) {
			if err := g.enter(ctx, g.Done()); err != nil {
				return c, err
			}
			if snap := machine.Leased(g.h.store, g.region.Load(), g.h.data, g.h.clock); snap != nil {
				return c, g.reach(ctx, c, snap)
			}
			g.leave()
		}
		c = Linearizable
	}
	for c != Stale {
		if err := g.Err(); err != nil {
			return c, err
		}
		err := g.confirm(ctx)
		if err == nil {
			break
		}
		if cause, retry := translate(err); !retry {
			return c, cause
		}
		if err := g.pause(ctx); err != nil {
			return c, err
		}
	}
	if err := g.enter(ctx, g.Done()); err != nil {
		return c, err
	}
	return c, g.reach(ctx, c, g.h.data.NewSnapshot())
}

// reach waits until the group's goroutine has applied all commands in snap, which it closes. The caller holds
// applyLock, and keeps it unless there is an error.
func (g *Group) reach(ctx context.Context, c Consistency, snap engine.Snapshot) error {
	at, err := machine.LastPosition(snap, g.region.Load())
	_ = snap.Close()
	for a := g.applier.Load(); err == nil; {
		if c != Stale && g.removed.Load() { // snap may lack commands
			err = ErrRemoved
			break
		}
		if a.Reached(at) {
			return nil
		}
		moved, stopped := g.moved.next(), g.Done()
		if g.removed.Load() && !a.Partial() { // the missing commands are deleted
			at = machine.Position{}
			continue
		}
		g.leave()
		g.wakeUp()
		select {
		case <-moved:
		case <-stopped:
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := g.enter(ctx, stopped); err != nil {
			return err
		}
	}
	g.leave()
	return err
}

// confirm returns when this host's data have all commands that were acknowledged before the call.
func (g *Group) confirm(ctx context.Context) error {
	id := g.region.Load()
	switch {
	case id == 0:
		return g.notHere()
	case g.isOut():
		return ErrRemoved
	}
	granted := make(chan error, 1)
	machine.Confirm(g.h.store, id, func(err error) { granted <- err })
	select {
	case err := <-granted:
		return err
	case <-ctx.Done():
		return &region.ReadIndexNotReadyError{RegionID: id, Reason: ctx.Err().Error()}
	case <-g.ended:
		return g.cause()
	}
}
