package replica

import (
	"fmt"
	"runtime/debug"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// health is whether a replica works. done is closed if err is set.
type health struct {
	err  error
	done chan struct{}
}

// Err returns nil while the replica on this host works, and otherwise the error with which all calls fail:
//
//   - ErrClosed or ErrDeleted, or the failure of the host's disk.
//   - ErrStopped with its cause. If the state machine has failed to restore a state, the replica tries again
//     after a pause that grows to 10 seconds, and works again when this succeeds. After all other causes,
//     such as a panic of the state machine, the program must start again.
//
// A replica that has stopped still stores commands and votes, but hands over its leadership.
func (g *Group) Err() error { return g.health.Load().err }

// Done returns a channel that is closed when Err returns an error. If the replica works again, Done returns
// another channel.
func (g *Group) Done() <-chan struct{} { return g.health.Load().done }

// setHealthLocked sets the result of Err.
func (g *Group) setHealthLocked(err error) {
	old := g.health.Load()
	now := &health{err, old.done}
	if err == nil {
		now.done = make(chan struct{})
	}
	g.health.Store(now)
	if err != nil && old.err == nil {
		close(old.done)
		g.calls.Abandon(err)
	}
	g.changes.notify()
}

// judge stops the replica after an error of the applier, and lets it continue when its state is whole again.
// The caller holds applyLock.
func (g *Group) judge(a *machine.Applier, err error) {
	switch {
	case g.over() || err == nil && (g.Err() == nil || a.Partial()):
		return
	case err == nil:
		g.h.logger.Warn("a replica continues", zap.Uint64("group", g.number))
	case !a.Partial():
		g.fail(err)
		return
	default:
		g.h.logger.Error("a replica stops, and will try again", zap.Uint64("group", g.number), zap.Error(err))
		err = fmt.Errorf("%w, and tries again: %w", ErrStopped, err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failure == nil {
		g.setHealthLocked(err)
	}
}

// fail ends the replica for good.
func (g *Group) fail(err error, details ...zap.Field) {
	g.h.logger.Error("a replica stops", append(details, zap.Uint64("group", g.number), zap.Error(err))...)
	g.end(fmt.Errorf("%w: %w", ErrStopped, err))
}

// guard calls f, which uses the state machine. If f does not return, the state is unknown, and the replica
// ends.
func (g *Group) guard(f func() error) (err error) {
	returned := false
	defer func() {
		if !returned { // a panic, or runtime.Goexit
			g.fail(errors.Errorf("the state machine panics: %v", recover()), zap.ByteString("stack", debug.Stack()))
			err = g.cause()
		}
	}()
	err = f()
	returned = true
	return err
}
