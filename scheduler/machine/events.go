package machine

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

const (
	// maxEvents is the maximum number of events in memory.
	maxEvents = 256
	// alikeWithin is the time in which equal events count as one, so that they do not displace earlier events.
	alikeWithin = 15 * time.Second
)

// EventKind is the subject of an event.
type EventKind string

// The kinds of events.
const (
	TermBegan         EventKind = "term-began"
	StoreJoined       EventKind = "store-joined"
	StoreRestarted    EventKind = "store-restarted"
	StoreUpgraded     EventKind = "store-upgraded"
	StoreUp           EventKind = "store-up"
	StoreDisconnected EventKind = "store-disconnected"
	StoreDown         EventKind = "store-down"
	StoreOffline      EventKind = "store-offline"
	StoreTombstone    EventKind = "store-tombstone"
	StoreForgotten    EventKind = "store-forgotten"
	RegionsSplit      EventKind = "regions-split"
	RegionsMerged     EventKind = "regions-merged"
	OperatorDone      EventKind = "operator-done"
	OperatorReplaced  EventKind = "operator-replaced"
	OperatorFailed    EventKind = "operator-failed"
	SettingsChanged   EventKind = "settings-changed"
	KeyspaceChanged   EventKind = "keyspace-changed"
)

// Event is an event in the cluster, for display. No decision depends on events, and the next term does not
// know them.
type Event struct {
	// ID increases with each event of a term.
	ID   uint64
	Kind EventKind
	// Count is the number of equal events between First and Last, which are wall times.
	Count       int
	First, Last time.Time
	// Store and Region are the subject of the event; 0 if it is not a store or region. For several regions,
	// Region is the last one.
	Store, Region uint64
	// Text describes the event, Detail the special circumstances of the last one.
	Text, Detail string
}

// events has the latest events, and the last observed state of stores and operators.
type events struct {
	list   []Event // the latest last
	lastID uint64
	// began is the wall time at which the term began, and since the same moment on the monotonic clock.
	began, since time.Time
	stores       map[uint64]watched
	// ended is the number of ended operators.
	ended uint64
}

// watched is the last observed state of a store. state is 0 until the store has sent a heartbeat in this
// term.
type watched struct {
	state   cluster.State
	started uint32
	release string
}

// Events returns at most limit events, the latest first; all if limit is 0.
func (t *Term) Events(limit int) []Event {
	list := t.events.list
	if limit > 0 && limit < len(list) {
		list = list[len(list)-limit:]
	}
	list = slices.Clone(list)
	slices.Reverse(list)
	return list
}

// Began returns the wall time at which the term began.
func (t *Term) Began() time.Time { return t.events.began }

// Lasted returns for how long the term has lasted.
func (t *Term) Lasted(at Now) time.Duration { return at.Now.Sub(t.events.since) }

// note records an event at the time of the current call. An event that repeats a recent one increases its
// count.
func (t *Term) note(e Event) {
	at, ev := t.now.Wall, &t.events
	for i := len(ev.list) - 1; i >= 0 && at.Sub(ev.list[i].First).Abs() < alikeWithin; i-- {
		if old := &ev.list[i]; old.Kind == e.Kind && old.Store == e.Store && old.Text == e.Text {
			old.Count++
			old.Last, old.Region, old.Detail = at, e.Region, e.Detail
			return
		}
	}
	if len(ev.list) == maxEvents {
		ev.list = append(ev.list[:0:0], ev.list[maxEvents/4:]...)
	}
	ev.lastID++
	e.ID, e.Count, e.First, e.Last = ev.lastID, 1, at, at
	ev.list = append(ev.list, e)
}

// beginEvents records the beginning of the term, and the initial state of the stores.
func (t *Term) beginEvents(leader string) {
	t.events.began, t.events.since, t.events.stores = t.now.Wall, t.now.Now, make(map[uint64]watched)
	for _, s := range t.Cluster.Stores() {
		w := watched{release: s.Release()}
		if state := s.State(t.now.Now); state >= cluster.Offline {
			w.state = state
		}
		t.events.stores[s.ID()] = w
	}
	t.note(Event{Kind: TermBegan, Text: "leads the schedulers", Detail: leader})
}

// watch records changes of stores and operators since the last call.
func (t *Term) watch() {
	stores := t.Cluster.Stores()
	for _, s := range stores {
		t.watchStore(s)
	}
	if len(t.events.stores) > len(stores) {
		t.forgetStores()
	}
	ended, n := t.Schedule.Operators().EndedSince(t.events.ended)
	t.events.ended = n
	for _, op := range slices.Backward(ended) {
		t.noteOperator(op)
	}
}

func (t *Term) watchStore(s *cluster.Store) {
	was, known := t.events.stores[s.ID()]
	if !known {
		t.note(Event{Kind: StoreJoined, Store: s.ID(), Text: "joined", Detail: s.Meta.Address})
	}
	is := watched{s.State(t.now.Now), s.Stats.StartTime, s.Release()}
	if is.state == cluster.Disconnected && s.Heard.IsZero() && t.now.Now.Sub(s.Known) < cluster.DisconnectedAfter {
		is.state = was.state // the store still has time to report
	}
	if was.started != 0 && is.started > was.started {
		t.note(Event{Kind: StoreRestarted, Store: s.ID(), Text: "has restarted"})
	}
	if was.release != "" && is.release != "" && is.release != was.release {
		t.note(Event{Kind: StoreUpgraded, Store: s.ID(), Text: "runs release " + is.release + " instead of " + was.release})
	}
	if is.state != was.state && (was.state != 0 || is.state != cluster.Up) {
		t.noteState(s, was.state, is.state)
	}
	t.events.stores[s.ID()] = is
}

func (t *Term) noteState(s *cluster.Store, was, is cluster.State) {
	e := Event{Store: s.ID()}
	switch is {
	case cluster.Up:
		e.Kind, e.Text = StoreUp, "is back"
		if was == cluster.Offline {
			e.Text = "is taken back, and not drained any more"
		}
	case cluster.Disconnected:
		e.Kind, e.Text = StoreDisconnected, "is silent"
	case cluster.Down:
		e.Kind, e.Text = StoreDown, "is down: its replicas are replaced on other stores"
	case cluster.Offline:
		e.Kind, e.Text = StoreOffline, "is being drained"
	case cluster.Tombstone:
		e.Kind, e.Text = StoreTombstone, "is empty and a tombstone now"
	default:
		return
	}
	t.note(e)
}

func (t *Term) forgetStores() {
	var gone []uint64
	for id := range t.events.stores { // order-free: sorted below
		if t.Cluster.Store(id) == nil {
			gone = append(gone, id)
		}
	}
	slices.Sort(gone)
	for _, id := range gone {
		t.note(Event{Kind: StoreForgotten, Store: id, Text: "is forgotten, a tombstone that was removed"})
		delete(t.events.stores, id)
	}
}

func (t *Term) noteOperator(op operator.Record) {
	e := Event{Kind: OperatorDone, Region: op.Region, Text: op.Desc, Detail: op.Brief}
	switch op.Status {
	case operator.Success:
	case operator.Replaced:
		e.Kind, e.Text = OperatorReplaced, op.Desc+" was replaced "+op.Why
	default:
		e.Kind, e.Text = OperatorFailed, fmt.Sprintf("%s ended as %s: %s", op.Desc, op.Status, op.Why)
	}
	t.note(e)
}

// noteRegions records the splits and merges that a region's report shows; old is the region's previous state.
func (t *Term) noteRegions(r, old *cluster.Region, change cluster.Change) {
	if change.New {
		t.note(Event{Kind: RegionsSplit, Region: r.ID(), Text: "split off"})
	}
	if old == nil {
		return
	}
	for _, other := range change.Overlapped {
		if r.Covers(other) {
			t.note(Event{
				Kind: RegionsMerged, Region: other.ID(), Text: "merged into a neighbour",
				Detail: fmt.Sprintf("into region %d", r.ID()),
			})
		}
	}
}
