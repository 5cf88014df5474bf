// Package raft implements the Raft consensus algorithm for one member of one group, as a deterministic state
// machine.
//
// A RawNode receives inputs: ticks, messages, proposals, and reports of finished work. Ready returns the work
// that results from them: state to persist, messages to send, entries to apply, reads to serve. The package
// reads no clock, disk, random source or network, and starts no goroutine, so the same inputs always give the
// same outputs. Time is counted in ticks. Only leases use a real clock, whose readings the owner passes to
// SetTime.
//
// # Processing a Ready
//
//	inputs ─▶ Ready ─┬─▶ Messages: send them at once (a leader's appends, heartbeats)
//	                 ├─▶ Entries, HardState, Snapshot: persist them in one atomic write,
//	                 │       ─▶ then send PersistedMessages and call Persisted(Number)
//	                 ├─▶ CommittedEntries: apply them ─▶ then call Applied(index)
//	                 └─▶ ReadStates: serve each read once its Index is applied
//
// The owner may take the next Ready before the work of earlier ones is finished, and may call Persisted and
// Applied in any interleaving. A node counts its own vote and its own entries only after Persisted. Ready
// returns only those committed entries that are also durable on this node.
//
// This is the mode with Config.AsyncStorage. Without it, the owner finishes each Ready before the next one,
// and calls Advance, whose comment lists the other differences.
//
// # Indexes of the log
//
//	applied ≤ stabled ≤ last      applied ≤ committed ≤ last
//
// The state machine has applied the entries up to applied, this node's disk has those up to stabled, and a
// quorum has those up to committed. A leader may commit an entry before the entry is durable on the leader
// itself.
//
// # Members
//
// Voters elect leaders and commit entries; learners only receive the log. A change of one member is simple. A
// change of several members passes through a joint configuration, in which two majorities must agree. Package
// quorum computes majorities, and package confchange the configuration that results from a change.
//
// A change takes effect on each node when that node applies it. membership.go explains why this is safe, and
// removal.go when a removed member may shut down.
//
// # Files
//
//	rawnode.go, ready.go                the API
//	raft.go                             the state of all roles, and the handling of terms
//	follower.go, candidate.go, leader.go
//	                                    what each role does with a message
//	append.go, progress.go              replication
//	log.go, log_window.go, memory.go    the log, and the part of it that is in memory
//	membership.go, removal.go           membership changes
//	snapshot.go, readonly.go, transfer.go
//	                                    snapshots, linearizable reads, leadership transfers
//	vote_hold.go                        leases
//	stall.go, rest.go                   nodes whose disk hangs, and groups without work
//	tinykv.go                           the mode without Config.AsyncStorage
//
// Package node offers a RawNode with the methods of etcd's raft.Node.
package raft
