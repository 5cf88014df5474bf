package api

import "time"

// LeaseMark is what the scheduler knows about the leases of a keyspace.
type LeaseMark struct {
	// Keyspace is empty for the keys of API version 1. ID distinguishes it from a deleted one with its name.
	Keyspace string `json:"keyspace"`
	ID       uint32 `json:"id"`
	// Restoring is set during a restore. Restored is a timestamp from the end of the last restore, or 0.
	Restoring bool   `json:"restoring,omitempty"`
	Restored  uint64 `json:"restored,omitempty"`
	// CaughtUp is the timestamp at which real time has made up for the timestamps that a recovery of the
	// schedulers has skipped, or 0. An earlier timestamp is ahead of real time by its distance from CaughtUp.
	CaughtUp uint64 `json:"caught_up,omitempty"`
}

// LeaseUse is the answer to a client that is about to use leases.
type LeaseUse struct {
	LeaseMark
	// Leases is the number of the keyspace's leases at the last count.
	Leases int `json:"leases"`
}

// LeaseReport is how far the sweeper is in a keyspace.
type LeaseReport struct {
	Leases int
	// Overdue is how long ago the sweeper had ended everything that was due. Error is the code of its last
	// error since then, if it has had one.
	Overdue time.Duration
	Error   string
	// EmptyAt is a timestamp at which the keyspace had no row of a lease or of a TTL, or 0.
	EmptyAt uint64
}

// SuspendLeases announces a restore, whose barrier is set.
type SuspendLeases struct {
	// Keyspaces get rows of transactions. An empty name means the keys of API version 1.
	Keyspaces []string `json:"keyspaces"`
	// Above is a timestamp that all later ones must exceed.
	Above uint64 `json:"above"`
}

// Leases sums up the leases of a cluster.
type Leases struct {
	Count int `json:"count"`
	// OverdueSeconds is the greatest delay of an expiry in any keyspace.
	OverdueSeconds int64 `json:"overdue_seconds"`
}
