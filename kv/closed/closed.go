// Package closed (internal) computes closed timestamps. At or below a region's closed timestamp, no
// transaction commits any more. So every replica can serve reads up to there from its own data, without its
// leader, and without a look at locks. Clients call this timestamp safe_ts; change feeds call it resolved_ts.
//
// A closed timestamp depends on the region's log: a replica has all commits up to Pair.Timestamp when it has
// applied Pair.Index.
//
//	leader.go     computes new pairs for the regions that a store leads
//	locks.go      searches for the locks that limit a timestamp
//	confirm.go    proves that a leader was not deposed before
//	demand.go     adds ticks when watchers wait for a timestamp
//	replicas.go   keeps the pairs of all replicas of a store, leaders and followers
//	old_locks.go  uses the pairs to rule out the locks that gc would have to resolve
//
// The package performs no I/O, except that it reads a snapshot of the data engine. Its shells get the
// timestamps and send the messages: kv/server/closedts/closedts.go, and sim/closed.go in the simulator.
package closed

// Pair promises that after Index of a region's log, no entry adds a version with a commit timestamp at or
// below Timestamp, and no entry has a raw write that was acknowledged before Timestamp. Version is the
// version of the region's range: after a merge, the pair does not cover the other region's keys.
type Pair struct{ Index, Timestamp, Version uint64 }

// Closed is a new pair of a region that a store leads in Term.
type Closed struct {
	RegionID, Term uint64
	Pair
}
