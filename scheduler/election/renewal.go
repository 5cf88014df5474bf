package election

// Renewal is a leader's attempt to extend its lease. The caller performs one step at a time, and records the
// results in the fields.
//
// The next leader relies on two conditions. First, a quorum confirms the read of the leader key: a member
// that is partitioned away believes for some time that it leads, and would renew the lease on its own.
// Second, this member's etcd has led since the term began: if it was deposed in the meantime, its successor
// would answer the request, or may already have decided to delete the key.
type Renewal struct {
	// Deposed is true if this member's etcd does not lead its group, or was deposed at any time since the
	// term began. It must be up to date at each call of Next.
	Deposed bool
	// Read is true after the leader key was read, and Own if it is still the key of this leader's term.
	Read, Own bool
	// Renewed is true after etcd has renewed the lease.
	Renewed bool
}

// Step is the leader's next action in a renewal.
type Step uint8

// The steps of a renewal. If ReadKey or KeepAlive fails, the renewal ends, and the lease is not extended.
const (
	// Resign means: the leadership is lost.
	Resign Step = iota
	// ReadKey means: read the leader key, confirmed by a quorum.
	ReadKey
	// KeepAlive means: renew the lease behind the key.
	KeepAlive
	// Extend means: the lease now ends at Extended.
	Extend
)

// Next returns the next step, and for Resign the reason.
func (r *Renewal) Next() (step Step, why string) {
	switch {
	case r.Deposed:
		return Resign, "this member's etcd no longer leads its group"
	case !r.Read:
		return ReadKey, ""
	case !r.Own:
		return Resign, "the leader key was taken away"
	case !r.Renewed:
		return KeepAlive, ""
	}
	return Extend, ""
}
