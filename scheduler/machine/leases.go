package machine

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// The leases of clients are rows in the stores (package client/lease), and a sweeper beside the leader ends
// them. The term only has a mark for each keyspace that may have such rows, so that a cluster without leases
// reads nothing for them. A client sets the mark before it writes, and so does a restore.

const (
	leasesKey = "raft/leases"
	// keepMark is how long after a client's last request the mark of an empty keyspace stays. The client's
	// transaction may still commit until gc passes it.
	keepMark = 15 * time.Minute
	// harmlessJump is how far timestamps can jump without shortening a TTL, because the sweeper corrects that.
	harmlessJump = 5 * time.Second
)

// leaseMarks is the durable record.
type leaseMarks struct {
	// ByName has the marks by the names of their keyspaces.
	ByName map[string]api.LeaseMark `json:"marks"`
	// Lost is set if the record may lack marks, because the schedulers were recovered.
	Lost bool `json:"lost,omitempty"`
	// CaughtUp is copied into each mark; see api.LeaseMark.
	CaughtUp uint64 `json:"caught_up,omitempty"`
}

// skip records that a recovery skips the timestamps between two times, in milliseconds. Afterwards timestamps
// advance at half the speed, so real time has caught up when they have advanced by the same distance again.
func (m *leaseMarks) skip(from, to int64) {
	m.CaughtUp = max(m.CaughtUp, timestamp.Compose(from, 0)) + timestamp.Compose(2*(to-from), 0)
	m.stamp(m.ByName)
}

func (m *leaseMarks) stamp(marks map[string]api.LeaseMark) {
	for name, mark := range marks { // order-free: each gets the same value
		mark.CaughtUp = m.CaughtUp
		marks[name] = mark
	}
}

func (m leaseMarks) op() Op { return Op{leasesKey, mustJSON(m)} }

// leases is what a term knows about leases.
type leases struct {
	leaseMarks
	// used has the timestamp of the last request of a client, by the name of its keyspace.
	used map[string]uint64
	// sweeps has an element for each mark whose keyspace must be swept now.
	sweeps map[api.LeaseMark]leaseSweep
}

type leaseSweep struct {
	api.LeaseReport
	reported time.Time
}

// newLeases assumes that clients have used all marks just before the term, which began at a timestamp.
func newLeases(saved leaseMarks, began uint64) leases {
	l := leases{leaseMarks: saved, used: make(map[string]uint64)}
	for name := range saved.ByName { // order-free: each gets the same value
		l.used[name] = began
	}
	return l
}

// leaseSpaces returns the keyspaces that can have leases, by name.
func (t *Term) leaseSpaces() map[string]api.Keyspace {
	if t.data == registration.RawData {
		return nil
	}
	spaces := map[string]api.Keyspace{"": {State: api.KeyspaceEnabled}}
	for _, k := range t.Keyspaces() {
		if k.State != api.KeyspaceArchived {
			spaces[k.Name] = k
		}
	}
	return spaces
}

// currentMarks returns the marks as they should be saved: without those of deleted and of empty keyspaces,
// and with the end of each restore whose barrier is gone, also if an administrator has given it up.
func (t *Term) currentMarks(spaces map[string]api.Keyspace, at Now) map[string]api.LeaseMark {
	marks := make(map[string]api.LeaseMark)
	for name, k := range spaces { // order-free: each has its own mark
		m, marked := t.leases.ByName[name]
		switch marked = marked && m.ID == k.ID; {
		case !marked && t.leases.Lost:
			m = api.LeaseMark{Keyspace: name, ID: k.ID}
		case !marked, t.leases.sweeps[m].EmptyAt > t.leases.used[name]+timestamp.Span(keepMark):
			continue
		case m.Restoring && !t.beingRestored(name, at):
			m.Restoring, m.Restored = false, at.Timestamp+1 // a commit in one phase may be 1 above the latest
		}
		marks[name] = m
	}
	return marks
}

// beingRestored reports whether a keyspace has the barrier of a restore. The restore of a prefix does not
// count, because it loads no leases, and compares no checksum.
func (t *Term) beingRestored(keyspace string, at Now) bool {
	return slices.ContainsFunc(t.Barriers(at), func(b api.Barrier) bool {
		restore, into, _ := strings.Cut(b.ServiceID, ".")
		return strings.HasPrefix(restore, api.RestoreBarrier) && !strings.Contains(restore, "-from-") &&
			(into == "" || into == keyspace)
	})
}

// saveMarks returns nil if nothing changes.
func (t *Term) saveMarks(marks map[string]api.LeaseMark) *Save {
	t.leases.stamp(marks)
	if maps.Equal(marks, t.leases.ByName) && !t.leases.Lost {
		return nil
	}
	next := leaseMarks{ByName: marks, CaughtUp: t.leases.CaughtUp}
	return &Save{Ops: []Op{next.op()}, take: func(now time.Time) {
		t.leases.leaseMarks = next
		maps.DeleteFunc(t.leases.used, func(name string, _ uint64) bool {
			_, marked := marks[name]
			return !marked
		})
		t.planSweeps(now)
	}}
}

// TendLeases brings the marks up to date. Call it every UpkeepEvery ticks.
func (t *Term) TendLeases(at Now) (*Save, error) {
	if len(t.leases.ByName) == 0 && !t.leases.Lost {
		return nil, nil
	}
	t.planSweeps(at.Now)
	return t.saveMarks(t.currentMarks(t.leaseSpaces(), at)), nil
}

// UseLeases sets the mark of a keyspace for a client.
func (t *Term) UseLeases(keyspace string, at Now) (api.LeaseUse, *Save, error) {
	spaces := t.leaseSpaces()
	k, exists := spaces[keyspace]
	switch {
	case !exists:
		return api.LeaseUse{}, nil, errors.Errorf("the cluster has no transactions in a keyspace %.100q", keyspace)
	}
	t.leases.used[keyspace] = at.Timestamp
	marks := t.currentMarks(spaces, at)
	m := marks[keyspace]
	m.Keyspace, m.ID, m.Restoring, m.CaughtUp = keyspace, k.ID, t.beingRestored(keyspace, at), t.leases.CaughtUp
	marks[keyspace] = m
	return api.LeaseUse{LeaseMark: m, Leases: t.leases.sweeps[m].Leases}, t.saveMarks(marks), nil
}

// SuspendLeases sets the marks for a restore. The caller then raises the timestamps.
func (t *Term) SuspendLeases(q api.SuspendLeases, at Now) (*Save, error) {
	spaces := t.leaseSpaces()
	marks := t.currentMarks(spaces, at)
	for _, name := range q.Keyspaces {
		if k, exists := spaces[name]; exists {
			marks[name] = api.LeaseMark{Keyspace: name, ID: k.ID, Restoring: true}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(marks)) {
		if !marks[name].Restoring && q.Above > at.Timestamp+timestamp.Span(harmlessJump) {
			return nil, errors.Errorf("the backup is from %s, which is ahead of the cluster's time, and a jump to it would "+
				"let keys of keyspace %q expire early: correct the schedulers' clocks, wait, or restore into another cluster",
				timestamp.Time(q.Above).UTC().Format(time.RFC3339), name)
		}
	}
	return t.saveMarks(marks), nil
}

// planSweeps determines the keyspaces that must be swept. The stores reject all requests of a disabled one,
// and all writes of a fenced cluster.
func (t *Term) planSweeps(now time.Time) {
	before := t.leases.sweeps
	t.leases.sweeps = nil
	if len(t.leases.ByName) == 0 || !t.data.HasTransactions() || t.fence.State.Closed() {
		return
	}
	t.leases.sweeps = make(map[api.LeaseMark]leaseSweep)
	spaces := t.leaseSpaces()
	for name, m := range t.leases.ByName { // order-free: each has its own element
		if k := spaces[name]; k.State != api.KeyspaceEnabled || k.ID != m.ID || m.Restoring {
			continue
		}
		s, continues := before[m]
		if !continues {
			s.reported = now
		}
		t.leases.sweeps[m] = s
	}
}

// ReportLeases records the sweeper's reports, and returns the marks of the keyspaces that it must sweep.
func (t *Term) ReportLeases(reports map[api.LeaseMark]api.LeaseReport, at Now) []api.LeaseMark {
	t.planSweeps(at.Now)
	marks := t.SweptLeases()
	for _, m := range marks {
		if r, ok := reports[m]; ok {
			t.leases.sweeps[m] = leaseSweep{r, at.Now}
		}
	}
	return marks
}

// SweptLeases returns the marks of the keyspaces that must be swept, by name.
func (t *Term) SweptLeases() []api.LeaseMark {
	return slices.SortedFunc(maps.Keys(t.leases.sweeps), func(a, b api.LeaseMark) int {
		return strings.Compare(a.Keyspace, b.Keyspace)
	})
}

// LeaseReport returns the last report for a result of SweptLeases. The time since then counts as overdue, so
// that the health also notices a sweeper that has stopped.
func (t *Term) LeaseReport(m api.LeaseMark, at Now) api.LeaseReport {
	s := t.leases.sweeps[m]
	s.Overdue += at.Now.Sub(s.reported)
	return s.LeaseReport
}
