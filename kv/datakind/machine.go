// Package datakind (internal) decides which kind of data a store serves: raw keys, transactions or keyspaces.
// It is the store's half of three protocols, whose other half is in scheduler/machine:
//
//   - Claim. The first write to a cluster determines its kind. Before a store serves its own first write, it
//     registers again and claims the kind of that write. The answer names the kind that the cluster holds.
//   - Emptying (T15; data_change.go there). An emptied cluster gives up its kind. Each store rejects all
//     requests, and reports when neither its replicas nor their logs contain data.
//   - Reserving (reserve.go there). A cluster with transactions gets keyspaces. Each store rejects the keys
//     that will belong to keyspaces, and reports when it has none. It continues to serve transactions.
//
// The scheduler identifies each attempt of the last two by a number, and the store's reports repeat it.
//
// Machine performs no I/O. Its shells, kv/node/data.go and sim/data_kind.go, pass the scheduler's answers to
// Hear, and put Describe into registrations and heartbeats. At the interval of the heartbeats they call
// Check, Survey (survey.go) and Checked, in this order.
package datakind

import (
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Machine has what one start of a store knows about the cluster's kind of data. It is not safe for concurrent
// use.
type Machine struct {
	// answer is the scheduler's latest answer; nil before the first one.
	answer *registration.Cluster
	// emptying is the last Cluster.Emptying.
	emptying uint64
	// held is the cluster's kind, once it is known. It is also on the store's disk. claimed is the kind that the
	// store's next registration claims.
	held, claimed registration.Data
	// serving is set once the store may have accepted requests.
	serving bool
	// rejects is set while clients of API version 1 may not write keys that belong to keyspaces: during the
	// change to keyspaces, and as long as the cluster has them.
	rejects bool
	// The reports, as registration.Store describes them.
	emptied, full, reserves uint64
	fullIn                  string
	attempt                 attempt
}

// Effects are the orders of the machine. The shell performs Record before it calls the machine again, and
// then the others in their order.
type Effects struct {
	// Record means that Held has changed, and must be written to the disk.
	Record bool
	// Forget means that earlier answers of Serves are not final any more.
	Forget bool
	// Drain means that Rejects has become true. The shell waits until the writes that were admitted before are
	// submitted to raft, and then calls Drained.
	Drain bool
}

// New returns the machine of a store whose disk has recorded a kind, or none. The store must register before
// it serves.
func New(held registration.Data) *Machine { return &Machine{held: held} }

// Start means that the store has registered, and begins to accept requests.
func (m *Machine) Start() { m.serving = true }

// Held returns the cluster's kind of data; empty if it is not known.
func (m *Machine) Held() registration.Data { return m.held }

// Rejects reports whether clients of API version 1 may not write keys that belong to keyspaces.
func (m *Machine) Rejects() bool { return m.rejects }

// Describe adds the store's claim and reports to its description.
func (m *Machine) Describe(self *registration.Store) {
	self.Claims, self.Reserves = m.claimed, m.reserves
	self.Emptied, self.Full, self.FullIn = m.emptied, m.full, m.fullIn
}

// Hear receives an answer of the scheduler.
func (m *Machine) Hear(c *registration.Cluster) (e Effects) {
	m.answer = c
	e.Forget, m.emptying = m.emptying != c.Emptying, c.Emptying
	switch {
	case c.Data == registration.KeyspaceData:
		m.rejects = true
	case c.Reserving == 0:
		m.rejects = false
	case !m.serving: // the other stores may already rely on the report of its previous start
		m.rejects, m.reserves = true, c.Reserving
	}
	if c.Data != "" && c.Emptying == 0 && c.Data != m.held {
		m.held, e.Record, e.Forget = c.Data, true, true
	}
	return e
}

// Clients try again after these errors, because the change is over soon. A client of API version 2 gets the
// second one, because the store may not know yet that the cluster has keyspaces now.
var (
	errEmptying = &region.ServerIsBusyError{
		Reason: "this cluster is about to change its kind of data, and serves none for about a minute",
	}
	errReserving = &region.ServerIsBusyError{Reason: "this cluster is about to have keyspaces"}
)

// Serves returns an error if the store may not serve a request for a kind of data. held is the cluster's
// kind, or empty if that is not determined yet: a read finds nothing in such a cluster, and claims nothing.
//
// If claim is set, the request is a write that must wait: the shell registers the store again, passes the
// answer to Hear, and then asks Claimed.
func (m *Machine) Serves(kind registration.Data, write bool) (held registration.Data, claim bool, err error) {
	held, err = m.Claimed(kind)
	undetermined := m.answer != nil && m.answer.Data == "" && (m.held == "" || m.held.Serves(kind))
	if !undetermined || held == "" { // held is empty during a change of the kind
		return held, false, err
	}
	if write {
		m.claimed = kind
	}
	return "", write, nil
}

// Claimed is Serves for a write whose claim the scheduler has answered.
func (m *Machine) Claimed(kind registration.Data) (held registration.Data, err error) {
	switch {
	case m.emptying != 0:
		return "", errEmptying
	case m.answer != nil && m.answer.Reserving != 0 && kind == registration.KeyspaceData:
		return "", errReserving
	}
	if held = m.held; held == "" {
		held = registration.RawData // until the cluster has a kind
	}
	if !held.Serves(kind) {
		return held, &OtherDataError{Wanted: kind, Holds: held}
	}
	return held, nil
}

// OtherDataError rejects a request for data of a kind that the cluster does not hold.
type OtherDataError struct{ Wanted, Holds registration.Data }

func (e *OtherDataError) Error() string {
	return "this cluster holds " + string(e.Holds) + " data, and a cluster holds one kind: use another cluster for " +
		string(e.Wanted) + " requests, or " + e.Holds.WayToChange()
}

// ErrorCode implements errcode.Coder.
func (*OtherDataError) ErrorCode() errcode.Code { return errcode.OtherData }
