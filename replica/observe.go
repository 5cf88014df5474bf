package replica

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// EventKind is what has happened to a replica on this host.
type EventKind uint8

const (
	// BecameFollower, BecameCandidate and BecameLeader: the replica has changed its role. It begins as a
	// follower, without an event. A candidate first asks for pre-votes, in its old term.
	BecameFollower EventKind = iota + 1
	BecameCandidate
	BecameLeader
	// LeaderChanged: the replica knows Event.Addr as the leader, or no leader if that is empty.
	LeaderChanged
	// VoteAsked: Event.Addr has asked for this replica's vote in Event.Term. VoteGranted or VoteRefused
	// follows.
	VoteAsked
	VoteGranted
	VoteRefused
	// MemberAdded and MemberRemoved: the replica has applied this change of the members.
	MemberAdded
	MemberRemoved
	// MemberDown and MemberBack: Event.Addr has entered or left Status.Down. Only the leader reports this.
	MemberDown
	MemberBack
	// SnapshotWritten: the replica's own snapshot has replaced the commands up to Event.Index.
	SnapshotWritten
	// SnapshotInstalled: the replica has received the group's data from the leader, instead of its log. They
	// have a snapshot up to Event.Index, which may be 0, and the commands after it.
	SnapshotInstalled
)

func (k EventKind) String() string {
	return nameOf("EventKind", uint8(k), "none", "became follower", "became candidate", "became leader",
		"leader changed", "vote asked", "vote granted", "vote refused", "member added", "member removed", "member down",
		"member back", "snapshot written", "snapshot installed")
}

// Event is an observation of Host.Observe. The fields that do not apply to its kind are zero.
type Event struct {
	Kind  EventKind
	Time  time.Time
	Group uint64
	// Term is 0 for the events of snapshots.
	Term uint64
	// Addr and Name are those of the leader, the candidate or the member. Each is empty if this host does not
	// know it.
	Addr, Name string
	// PreVote is set if the candidate only asks whether it would get the vote. Reason explains a refused vote
	// to a person; its text may change.
	PreVote bool
	Reason  string
	// Index is that of a snapshot's last command.
	Index uint64
	// Dropped is the number of events that were lost directly before this one.
	Dropped uint64
}

// observerBuffer is the number of events that may wait for one observer.
const observerBuffer = 1024

// Observe yields the events of all groups on this host, from this call on: those of the named kinds, or all
// if none is named. Use the sequence for one loop. It ends with ctx or with the host.
//
// The host never waits for the loop. If 1,024 events are waiting, it drops further ones, and the next event
// has their count. So use events for logs and metrics, and Group.Watch or Group.Lead for decisions.
func (h *Host) Observe(ctx context.Context, kinds ...EventKind) iter.Seq[Event] {
	ctx, cancel := context.WithCancel(ctx)
	o := &observer{kinds: slices.Clone(kinds), events: make(chan observed, observerBuffer), done: ctx.Done()}
	h.observers.add(o)
	return func(yield func(Event) bool) {
		defer cancel()
		for {
			e, ok := o.next(h.ctx.Done())
			if !ok {
				return
			}
			if e.host != 0 {
				e.Addr, e.Name = h.identifyHost(e.host)
			}
			if !yield(e.Event) {
				return
			}
		}
	}
}

// identifyHost returns a host's address and name. It also works after this host has closed its disk.
func (h *Host) identifyHost(number uint64) (addr, name string) {
	name = h.profileOf(number).Name
	if number == h.number {
		return h.cfg.Addr, name
	}
	if c, ok := h.book.find(number); ok {
		return c.Addr, name
	}
	if !h.hold() {
		return "", name
	}
	defer h.running.Done()
	return h.address(number), name
}

// observed is an event with the number of its host. The observer's goroutine looks up the address, because
// that may read the disk.
type observed struct {
	Event
	host uint64
}

type observer struct {
	kinds  []EventKind
	events chan observed
	done   <-chan struct{}
	// dropped is guarded by the lock of observers.
	dropped uint64
}

// next waits for an event. After the end of the host, it still returns those that are waiting.
func (o *observer) next(hostDone <-chan struct{}) (e observed, ok bool) {
	select {
	case e = <-o.events:
		return e, !o.ended()
	case <-o.done:
		return e, false
	case <-hostDone:
	}
	select {
	case e = <-o.events:
		return e, !o.ended()
	default:
		return e, false
	}
}

func (o *observer) ended() bool {
	select {
	case <-o.done:
		return true
	default:
		return false
	}
}

// observers are the callers of Observe.
type observers struct {
	mu  sync.Mutex
	all []*observer
	// roleChanges is the metric of the events of roles.
	roleChanges *prometheus.CounterVec
}

func (s *observers) add(o *observer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(slices.DeleteFunc(s.all, (*observer).ended), o)
}

// publish passes an event to the observers without waiting for them. host is the number behind Event.Addr.
func (g *Group) publish(e Event, host uint64) {
	s := &g.h.observers
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = slices.DeleteFunc(s.all, (*observer).ended)
	e.Time, e.Group = time.Now(), g.number
	for _, o := range s.all {
		if len(o.kinds) > 0 && !slices.Contains(o.kinds, e.Kind) {
			continue
		}
		e.Dropped = o.dropped
		select {
		case o.events <- observed{e, host}:
			o.dropped = 0
		default:
			o.dropped++
		}
	}
}
