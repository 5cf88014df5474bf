package datakind

import (
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// This file decides what a store reports during emptying and reserving.

const (
	// restingChecks is the number of checks after which the requests that were in progress have ended. Only then
	// can the store be empty.
	restingChecks = 3
	// patientChecks is the number of checks after which a store counts as full even if only its followers have
	// data. Before that, the followers may only lack the deletions.
	patientChecks = 6
)

// attempt is the store's progress in one attempt to change the kind of data.
type attempt struct {
	number uint64
	checks int
	// lastIndexes has, for each replica that could contain keys of keyspaces, the last index of its log at a
	// time when all stores rejected such keys. It is nil before.
	lastIndexes map[uint64]uint64
}

// Check is the request for a survey of the store.
type Check struct {
	number    uint64
	reserving bool
	// reserved is set if all stores rejected the keys of keyspaces before the survey began.
	reserved bool
	// ranges are the stored keys that must not exist.
	ranges []engine.Range
	// logs has replicas whose logs are wanted even if they have no keys in the ranges any more.
	logs map[uint64]uint64
}

// number returns the number of the attempt in progress, or 0.
func (m *Machine) number() uint64 {
	if m.emptying == 0 && m.answer != nil {
		return m.answer.Reserving
	}
	return m.emptying
}

// Check returns what the shell must survey now, or nil if there is nothing to report.
func (m *Machine) Check() *Check {
	number := m.number()
	if number != m.attempt.number {
		m.attempt = attempt{number: number}
	}
	if number == 0 || m.emptied == number || m.full == number {
		return nil
	}
	if m.emptying != 0 {
		return &Check{number: number, ranges: []engine.Range{{}}}
	}
	c := &Check{number: number, reserving: true, reserved: m.answer.Reserved, logs: m.attempt.lastIndexes}
	for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
		start, end := keyspace.ModeRange(mode)
		c.ranges = append(c.ranges, engine.Range{Start: start, End: end})
	}
	return c
}

// Checked receives the result of a survey.
func (m *Machine) Checked(c *Check, f Findings) Effects {
	switch {
	case c.number != m.number(): // the attempt has ended meanwhile
		return Effects{}
	case c.reserving:
		return m.checkedReserved(c, f)
	}
	return m.checkedEmpty(c, f)
}

// checkedEmpty decides whether the store is empty. If a leader still has data although all logs are applied,
// the store is full at once: the leader will not delete that data any more.
func (m *Machine) checkedEmpty(c *Check, f Findings) (e Effects) {
	m.attempt.checks++
	applied := f.allApplied()
	switch {
	case f.Data != "" && (applied && f.Leads || m.attempt.checks > patientChecks):
		m.full, m.fullIn = c.number, f.Data
	case f.Data == "" && applied && m.attempt.checks > restingChecks:
		m.held, m.emptied, e.Record = "", c.number, true
	}
	return e
}

// checkedReserved performs the next step of the change to keyspaces. Each step needs a survey without keys of
// keyspaces: reject them; note the ends of the logs once all stores reject them; report once these entries
// are applied. A write that another store accepted just before it began to reject is among these entries.
func (m *Machine) checkedReserved(c *Check, f Findings) (e Effects) {
	a := &m.attempt
	if a.lastIndexes != nil && !f.reached(a.lastIndexes) {
		return e
	}
	a.checks++
	switch {
	case f.Data != "" && !f.Leads && a.checks <= patientChecks:
	case f.Data != "":
		m.full, m.fullIn = c.number, f.Data
	case m.reserves != c.number:
		m.rejects, e.Drain = true, true
	case a.lastIndexes != nil:
		m.emptied = c.number
	case c.reserved:
		a.lastIndexes = f.lastIndexes()
	}
	return e
}

// Drained means that the shell has performed the Effects.Drain of a check.
func (m *Machine) Drained(c *Check) {
	if c.number == m.number() && m.rejects {
		m.reserves = c.number
	}
}
