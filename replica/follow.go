package replica

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Each group has a goroutine that applies its commands to the state machine. It receives them from the
// raftstore in memory (machine.Feed), or reads them from the data engine if they are too many. So a state
// machine that is slow, or hangs, delays neither the raftstore nor other groups.

// sliceBytes limits the commands that are applied without a release of applyLock, so that reads need not
// wait for long.
const sliceBytes = 1 << 20

// noteApplied runs on the apply worker after each of its batches.
func (g *Group) noteApplied(effects *apply.Effects) {
	before := g.trimmer.Written()
	if err := g.trimmer.Applied(effects, g.h.data); err != nil {
		g.h.store.Fail(err)
	} else if g.trimmer.Written() != before {
		g.publish(Event{Kind: SnapshotWritten, Index: g.trimmer.Latest()}, 0)
	}
	g.feedMu.Lock()
	observed := g.feed.Observed()
	g.feedMu.Unlock()
	if !observed {
		g.wakeUp()
	}
}

func (g *Group) wakeUp() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// noteObserved runs on the apply worker, after noteApplied.
func (g *Group) noteObserved(o *apply.Observed) {
	g.feedMu.Lock()
	err := g.feed.Report(o)
	g.feedMu.Unlock()
	if err != nil {
		g.h.store.Fail(err)
	}
	if o.Write == nil && o.Ended == nil { // otherwise more reports follow, or none
		g.wakeUp()
	}
}

// The pause before another attempt to restore a state begins with the first value, and doubles up to the
// second one.
const (
	firstRestorePause = 100 * time.Millisecond
	lastRestorePause  = 10 * time.Second
)

// follow applies committed commands until the group ends. No other goroutine applies commands: a goroutine
// that calls Read might recover from a panic of Apply, and the replica would continue with half a command.
func (g *Group) follow(region uint64, horizon machine.Horizon) {
	g.create(region, horizon)
	pauses := wait.Backoff{First: firstRestorePause, Longest: lastRestorePause}
	for {
		select {
		case <-g.wake:
		case <-g.ended:
			return
		}
		if g.catchUp() {
			pauses.Reset()
			continue
		}
		select {
		case <-time.After(pauses.Next()):
		case <-g.ended:
			return
		}
		g.wakeUp()
	}
}

// create creates the state machine, and then releases Group.applyLock, which is taken from the group's
// creation on.
func (g *Group) create(region uint64, horizon machine.Horizon) {
	defer g.leave()
	_ = g.guard(func() error {
		if g.machine = g.h.cfg.New(g.number); g.machine == nil {
			g.fail(errNoMachine)
			return nil
		}
		a := machine.NewApplier(region, g.machine)
		a.Observer, a.Horizon = &g.marks, horizon
		g.applier.Store(a)
		return nil
	})
}

// catchUp applies all commands, and releases applyLock between slices. It reports whether the replica still
// works.
func (g *Group) catchUp() bool {
	for more := true; more; {
		if g.enter(context.Background(), nil) != nil {
			return false
		}
		var err error
		if more, err = g.advance(); err != nil {
			return false
		}
	}
	return true
}

// enter takes applyLock, which guards the state machine. It fails when ctx or the group ends. stopped is nil
// or the channel from Done; with that channel, enter also fails when the replica stops.
func (g *Group) enter(ctx context.Context, stopped <-chan struct{}) error {
	select {
	case <-g.applyLock:
	case <-ctx.Done():
		return ctx.Err()
	case <-stopped:
		return cmp.Or(g.Err(), ErrStopped)
	case <-g.ended:
		return g.cause()
	}
	g.lockCount.Add(1)
	err := g.cause() // the engine may be closed
	if stopped != nil {
		err = g.Err() // the state may be incomplete
	}
	if err != nil {
		g.leave()
	}
	return err
}

func (g *Group) leave() { g.applyLock <- struct{}{} }

// advance applies the next commands, and answers their callers. It releases applyLock.
func (g *Group) advance() (more bool, err error) {
	defer g.leave()
	defer g.moved.notify()
	a := g.applier.Load()
	var progress machine.Progress
	err = g.guard(func() (err error) {
		progress, err = g.applyNext(a)
		return err
	})
	g.behind = progress.More || err != nil
	g.applied.Store(a.Index())
	if progress.Index != 0 {
		g.logApplied.Store(progress.Index)
	}
	g.mu.Lock()
	g.calls.Advanced(&progress)
	g.mu.Unlock()
	g.judge(a, err)
	if err == nil {
		g.trim(a)
	}
	return progress.More, err
}

func (g *Group) applyNext(a *machine.Applier) (machine.Progress, error) {
	if err := a.Prepare(g.h.data); err != nil {
		return machine.Progress{}, err
	}
	g.feedMu.Lock()
	writes, index, complete := g.feed.Take()
	observed := g.feed.Observed()
	g.feedMu.Unlock()
	if complete && !g.behind {
		return a.Follow(writes, index)
	}
	if !observed && !g.removed.Load() { // if the request is rejected, a later call repeats it
		g.observe()
	}
	snap := g.h.data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	return a.Advance(snap, sliceBytes)
}

// observe asks the apply worker for the group's writes. It also makes the worker call noteApplied.
func (g *Group) observe() { g.h.store.Observe(g.region.Load(), apply.Observe{Observer: 1}) }

// trim begins a snapshot if one is due. The caller holds applyLock.
func (g *Group) trim(a *machine.Applier) {
	if g.freezers.Load() > 0 { // otherwise the host's own snapshots could starve these calls
		return
	}
	var image *machine.Image
	g.noteSnapshot(g.guard(func() (err error) {
		image, err = g.trimmer.Begin(a, g.h.number, g.h.settings.Load().SnapshotBytes)
		return err
	}))
	if image != nil {
		g.write(image)
	}
}

// write writes a snapshot while commands go on.
func (g *Group) write(image *machine.Image) {
	g.running.Go(func() {
		g.noteSnapshot(g.guard(func() error { return g.trimmer.Write(image, g.h.data) }))
		g.observe()
	})
}

func (g *Group) noteSnapshot(err error) {
	if err != nil && !g.over() {
		g.h.logger.Error("a snapshot of the state machine has failed, so the replica keeps its commands",
			zap.Uint64("group", g.number), zap.Error(err))
	}
}
