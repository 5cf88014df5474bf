package replica

import (
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// stall describes a state machine that has shown no progress for Settings.HangTimeout. One command must not
// take that long. But the host sees no progress within a batch or a Restore, which may be long and healthy.
//
//	slow   The leader hands over to a member that is ahead of it, if there is one. No call fails.
//	stuck  The call has used up HangTimeout for each of its commands, which a Restore never does. The
//	       waiting commands end as Undetermined, and the leader hands over to any member that works.
type stall struct {
	slow, stuck atomic.Bool
	// yielding is set while a goroutine looks for another leader.
	yielding atomic.Bool
}

// supervise hands over the leadership of groups whose commands this host cannot apply. It adds up its own
// pauses instead of reading a clock, so that a process which was suspended finds no hang.
func (h *Host) supervise() {
	found := make(map[*Group]progress)
	for {
		limit := h.settings.Load().HangTimeout
		pause := min(time.Second, max(limit/3, time.Millisecond))
		if !wait.Sleep(h.ctx, pause) {
			return
		}
		before := found
		found = make(map[*Group]progress)
		for _, g := range h.sorted() {
			now, busy := g.progress()
			if busy {
				if last, ok := before[g]; ok && last.steps == now.steps {
					now.waited = last.waited + pause
				}
				found[g] = now
			}
			g.noteSlow(now.waited >= limit)
			g.noteHang(uint64(now.waited/limit) > now.hidden)
			if g.stalled() {
				g.giveUpLead()
			}
		}
	}
}

var errHangs = errors.New("the leader's state machine makes no progress")

// progress is how far a state machine has come, and for how long it has been there.
type progress struct {
	// hidden is the number of steps that the present call may make without raising steps (Applier.Hidden).
	steps, hidden uint64
	waited        time.Duration
}

// progress reports whether the state machine is in use, for whatever call: Config.New, one of its methods, or
// the view of a read.
func (g *Group) progress() (now progress, busy bool) {
	now.steps = g.lockCount.Load()
	if a := g.applier.Load(); a != nil {
		now.hidden = a.Hidden()
		now.steps += a.Steps()
	}
	return now, g.region.Load() != 0 && len(g.applyLock) == 0 && !g.over()
}

func (g *Group) noteSlow(slow bool) {
	if before := g.slow.Swap(slow); slow && !before {
		command := uint64(0)
		if a := g.applier.Load(); a != nil {
			command = a.Begun()
		}
		g.h.logger.Warn("the state machine makes no progress; see Settings.HangTimeout", zap.Uint64("group", g.number),
			zap.Uint64("command", command))
	}
}

// noteHang answers the waiting commands on another goroutine, because a function that was passed to Go may
// hang too, with the lock.
func (g *Group) noteHang(hangs bool) {
	g.stuck.Store(hangs)
	if hangs && g.mu.TryLock() {
		g.h.running.Go(func() {
			defer g.mu.Unlock()
			g.calls.Abandon(errHangs)
		})
	}
}

// stalled reports whether this host cannot answer the group's commands now.
func (g *Group) stalled() bool { return g.slow.Load() || g.Err() != nil }

// shouldYieldTo reports whether another member would answer commands sooner than this stalled one. A member
// that has not applied more than this one may be busy with the same long call.
func (g *Group) shouldYieldTo(there place) bool {
	ahead := there.Applied == nil || *there.Applied > g.logApplied.Load()
	return !there.Stalled && (ahead || g.stuck.Load() || g.Err() != nil)
}

// giveUpLead asks another voter to lead, if this host leads. It asks only voters whose replicas work.
// Otherwise a command that stalls all replicas would cause elections without end.
func (g *Group) giveUpLead() {
	v := g.view()
	if v == nil || !v.IsLeader || g.yielding.Swap(true) {
		return
	}
	g.h.running.Go(func() {
		defer g.yielding.Store(false)
		for _, p := range v.Region.Peers {
			if p.Id == v.PeerID || roleOf(v.Region, p.StoreId) != Voter || g.isDown(v, p.StoreId) {
				continue
			}
			if there, err := g.locateAt(g.h.ctx, g.h.address(p.StoreId)); err == nil && g.shouldYieldTo(there) {
				// The raftstore accepts the first voter that can lead, and refuses the others.
				g.h.store.Admin(&raftmachine.AdminRequest{RegionID: v.Region.Id, Op: raftmachine.TransferLeader{To: p}})
			}
		}
	})
}
