package replica

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"

	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Group is a replicated state machine, as one host sees it.
type Group struct {
	h      *Host
	number uint64
	// region is the ID of the group's region, or 0 before this host has a replica. trimmer does not change
	// after it is set.
	region atomic.Uint64
	// removed and dismissed are both set when this host's replica is removed. dismissed is cleared when a
	// member invites the host again, and removed when the host has the group's data again.
	removed, dismissed atomic.Bool
	applier            atomic.Pointer[machine.Applier] // nil until Config.New has returned
	trimmer            *machine.Trimmer

	queue queue
	mu    sync.Mutex // guards calls and failure; held briefly
	calls machine.Calls
	// failure is set before ended is closed.
	failure error
	ended   chan struct{}
	// health is whether the replica works. It changes under mu.
	health atomic.Pointer[health]
	// waiting is the size of the commands in queue and calls.
	waiting atomic.Int64

	feedMu sync.Mutex // guards feed; held briefly
	feed   machine.Feed
	// behind is set while the state machine lacks commands that the feed does not have. Only the goroutine
	// that holds applyLock uses it.
	behind bool

	// applyLock is the lock for applier and the state machine: enter takes it, and leave releases it. It
	// contains a value while it is free. Unlike a mutex, a caller can stop waiting for it.
	applyLock chan struct{}
	lockCount atomic.Uint64 // how often it was taken
	machine   StateMachine
	applied   atomic.Uint64
	// freezers counts the calls that wait for the end of a snapshot to take their own.
	freezers atomic.Int32
	// moved informs the reads that wait for commands.
	moved signal
	// logApplied is the index of the raft log up to which the state machine has all commands.
	logApplied atomic.Uint64
	stall
	wake    chan struct{}
	running sync.WaitGroup

	// changes informs those who wait for another leader, term or member.
	changes signal
	// seen is the last view for which changes was notified. Only the region's raft worker changes it.
	seen atomic.Pointer[raftmachine.RegionView]
	// role is the kind of the last event of a role. Only the raft worker uses it.
	role EventKind

	leaderContact leaderContact
	followers     followers
	down          atomic.Pointer[downReport] // nil before this host leads
	marks         marks
}

// retryPause is the time between two attempts while there is no leader.
const retryPause = 20 * time.Millisecond

func newGroup(h *Host, number uint64) *Group {
	g := &Group{
		h: h, number: number, ended: make(chan struct{}),
		applyLock: make(chan struct{}, 1), wake: make(chan struct{}, 1),
		role: BecameFollower,
	}
	g.marks.g = g
	g.health.Store(&health{done: make(chan struct{})})
	return g
}

// Number returns the number under which the group was created. It is 1 after Open.
func (g *Group) Number() uint64 { return g.number }

// Host returns the host, which may have other groups.
func (g *Group) Host() *Host { return g.h }

// begin starts the replica with this region, unless the group has ended. The caller holds the host's lock.
func (g *Group) begin(region uint64) {
	if g.over() {
		return
	}
	defer g.h.regions.Store(region, g)
	g.trimmer = machine.NewTrimmer(region)
	if err := g.trimmer.Load(g.h.data); err != nil {
		g.h.store.Fail(err)
	}
	log, err := g.h.raftLog.State(region)
	if err != nil {
		g.h.store.Fail(err)
	}
	horizon := machine.Horizon{Term: log.GetHardState().GetTerm(), Index: log.GetLastIndex()}
	g.region.Store(region)
	g.wake <- struct{}{} // the state since the last snapshot is restored at once
	g.running.Go(func() { g.follow(region, horizon) })
	g.changes.notify()
}

// hasReplica reports whether this host has the group's data.
func (g *Group) hasReplica() bool { return g.region.Load() != 0 && !g.removed.Load() }

// isOut reports whether this host was removed, and no member has begun to add it again.
func (g *Group) isOut() bool { return g.removed.Load() && g.dismissed.Load() && !g.over() }

// view returns what the raftstore has published about the group, or nil.
func (g *Group) view() *raftmachine.RegionView {
	if id := g.region.Load(); id != 0 {
		return g.h.store.View(id)
	}
	return nil
}

// awaitReplica waits until this host has a replica with data.
func (g *Group) awaitReplica(ctx context.Context) error {
	for !g.hasReplica() {
		if err := g.awaitChange(ctx, greetPause); err != nil {
			return err
		}
	}
	return nil
}

// noteView runs on the raft worker.
func (g *Group) noteView(v *raftmachine.RegionView) {
	old := g.seen.Load()
	if old != nil && old.Region == v.Region && old.Term == v.Term && old.Leader.GetId() == v.Leader.GetId() &&
		old.Ready == v.Ready && old.Initialized == v.Initialized && old.Gone == v.Gone {
		return
	}
	g.seen.Store(v)
	g.h.noteMembers(v.Region)
	g.publishView(old, v)
	if v.Gone {
		g.removed.Store(true)
		g.dismissed.Store(true)
		g.moved.notify()
	}
	g.changes.notify()
}

// pause waits before another attempt to reach a leader.
func (g *Group) pause(ctx context.Context) error {
	timer := time.NewTimer(retryPause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return noLeader(ctx)
	case <-g.ended:
		return g.cause()
	}
}

// leaderElsewhere returns the address of the leader if it is another host.
func (g *Group) leaderElsewhere() string {
	v := g.view()
	if v == nil || v.IsLeader || v.Leader == nil {
		return ""
	}
	return g.h.address(v.Leader.StoreId)
}

// Status describes the group without waiting for anything.
func (g *Group) Status() Status {
	s := Status{
		Self: Member{g.h.cfg.Addr, Gone}, Applied: g.applied.Load(), LastContact: math.MaxInt64, Consistency: Stale,
		Err: g.Err(),
	}
	v := g.view()
	if v == nil {
		return s
	}
	s.Term, s.Config, s.LastContact = v.Term, v.Region.GetRegionEpoch().GetConfVer(), g.lastContact(v)
	s.Snapshot = g.trimmer.Latest()
	s.Applied, s.Log = g.applied.Load(), g.log(v) // after the snapshot, which must not seem ahead of it
	peers := v.Region.GetPeers()
	s.Members, s.Peers = slices.Grow(s.Members, len(peers)), slices.Grow(s.Peers, len(peers))
	for _, p := range peers {
		m := Member{g.h.address(p.StoreId), roleOf(v.Region, p.StoreId)}
		s.Members, s.Peers = append(s.Members, m), append(s.Peers, g.peerStatus(v, p, m.Addr, s.Log.Last))
		if p.StoreId == g.h.number {
			s.Self = m
		}
		if p.StoreId == v.Leader.GetStoreId() {
			s.Leader = m
		}
		if g.isDown(v, p.StoreId) {
			s.Down = append(s.Down, m.Addr)
		}
	}
	return s
}

// log returns the indexes of the raft log. The view may be a little older than the state machine.
func (g *Group) log(v *raftmachine.RegionView) RaftLog {
	applied := g.logApplied.Load()
	committed := max(v.Log.Committed, applied)
	return RaftLog{First: v.Log.Truncated + 1, Last: max(v.Log.Last, committed), Committed: committed, Applied: applied}
}

// end makes all calls return, now and later.
func (g *Group) end(cause error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failure == nil {
		g.failure = cause
		g.setHealthLocked(cause)
		close(g.ended)
	}
	if a := g.applier.Load(); a != nil {
		a.Interrupt()
	}
}

// over reports whether the replica on this host has ended.
func (g *Group) over() bool {
	select {
	case <-g.ended:
		return true
	default:
		return false
	}
}

// cause returns why the group has ended. It needs no lock, so that functions passed to Go can use the group.
func (g *Group) cause() error {
	if g.over() {
		return g.failure
	}
	return nil
}

// stop returns when the state machine is no longer in use. The group has ended.
func (g *Group) stop() {
	if g.region.Load() != 0 {
		<-g.applyLock // never given back, so that nothing uses the engine any more
	}
	g.queue.close()
	g.running.Wait()
}

// Close stops the group's host, with all its groups. It is for groups from Open; see Host.Close.
func (g *Group) Close() error { return g.h.Close() }

// signal wakes all goroutines that wait for a change.
type signal struct {
	mu sync.Mutex
	ch chan struct{}
}

// next returns a channel that is closed at the next change.
func (s *signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

func (s *signal) notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}

// notHere is the error of a group without a replica on this host.
func (g *Group) notHere() error { return &region.NotFoundError{RegionID: g.region.Load()} }

var errNoMachine = errors.New("Config.New has returned no state machine")
