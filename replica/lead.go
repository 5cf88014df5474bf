package replica

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"
)

const (
	// publishPause is how long Watch waits after a notification before it reads the status: noteView sends the
	// notification just before the raftstore publishes the new view.
	publishPause = time.Millisecond
	// watchPause is how often Watch looks for changes that it has missed.
	watchPause = 200 * time.Millisecond
)

// Watch yields the status now, and again after each change of leader, term or members, or of those that are
// down, and when the replica stops or continues. A slow loop skips states, but never the last one. The
// sequence ends with ctx or with the group.
func (g *Group) Watch(ctx context.Context) iter.Seq[Status] {
	return func(yield func(Status) bool) {
		last := g.Status()
		if !yield(last) {
			return
		}
		tick := time.NewTicker(watchPause)
		defer tick.Stop()
		for {
			select {
			case <-g.changes.next():
				time.Sleep(publishPause)
			case <-tick.C:
			case <-ctx.Done():
				return
			case <-g.ended:
				if last.Err == nil && errors.Is(g.cause(), ErrStopped) {
					yield(g.Status())
				}
				return
			}
			now := g.Status()
			if now.Err != nil && !errors.Is(now.Err, ErrStopped) {
				return // the group was closed or deleted
			}
			if now.Term == last.Term && now.Leader == last.Leader && slices.Equal(now.Members, last.Members) &&
				slices.Equal(now.Down, last.Down) && (now.Err == nil) == (last.Err == nil) {
				continue
			}
			if last = now; !yield(now) {
				return
			}
		}
	}
}

// Lead calls run once in each term in which this host leads, when its state has everything that earlier
// leaders have acknowledged. The context of run ends with the leadership. Lead returns when ctx or the group
// ends, or with the first error of run.
//
// Calls never overlap on one host. But the next leader may begin on another host before run has noticed that
// it is over here. So run should use InTerm(term) for its commands: then none of them takes effect after
// those of the next leader.
func (g *Group) Lead(ctx context.Context, run func(ctx context.Context, term uint64) error) error {
	done := uint64(0) // the last term in which run was called
	for s := range g.Watch(ctx) {
		if s.Leader.Addr != s.Self.Addr || s.Term == done || s.Err != nil {
			continue
		}
		if _, err := g.Read(ctx, Linearizable, nil); err != nil {
			return err
		}
		done = s.Term
		if err := g.leadTerm(ctx, s.Term, run); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return g.Err()
}

func (g *Group) leadTerm(ctx context.Context, term uint64, run func(context.Context, uint64) error) error {
	ctx, cancel := context.WithCancel(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		defer cancel()
		for s := range g.Watch(ctx) {
			if s.Leader.Addr != s.Self.Addr || s.Term != term || s.Err != nil {
				return
			}
		}
	}()
	defer func() {
		cancel()
		<-watched
	}()
	return run(ctx, term)
}
