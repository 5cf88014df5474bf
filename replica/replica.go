// Package replica replicates a state machine of your own: each host has a copy, all apply the same commands
// in the same order, and what was acknowledged survives the loss of a minority of the hosts.
//
//	type counter struct{ N int }
//
//	func (c *counter) Apply(replica.Entry) []byte { c.N++; return strconv.AppendInt(nil, int64(c.N), 10) }
//
//	g, err := replica.Open("data", addr, members, replica.JSON(new(counter)))
//	r, err := g.Apply(ctx, []byte("+1"))
//
// Start does the same for any number of groups. docs/library/replica.md explains the guarantees and the
// limits. Package replicatest tests a state machine in a simulated group, with faults. Config.Log and the
// fields after it replace the host's files by stores of your own, which package storetest checks.
package replica

import (
	"io"
	"time"
)

// StateMachine is the state that a group replicates. No two calls overlap. After the same commands, all hosts
// must have the same state. So Apply may depend only on the state and the entry: not on clocks, random
// numbers or the order of a map. A panic ends the replica on this host; see Group.Err.
type StateMachine interface {
	// Apply executes a committed command and returns its result. The result must not change later. Apply may
	// keep the command, but not change it.
	Apply(e Entry) []byte
	// Snapshot returns a function that writes the present state. Apply continues while write runs, so write
	// must not use memory that Apply changes. The host calls write exactly once, if need be with a writer that
	// fails. Restore and another Snapshot may be called before write returns; see ErrSnapshotInProgress.
	Snapshot() (write func(io.Writer) error, err error)
	// Restore replaces the whole state by one that write has written. It returns an error if r has something
	// else. It may then leave any state: the next call of the machine is Restore again.
	Restore(r io.Reader) error
}

// BatchMachine is a StateMachine that receives all commands that are ready in one call, instead of one by
// one. It returns one result for each of them, and must not keep the slice. How the commands are divided
// differs between the hosts.
type BatchMachine interface {
	StateMachine
	ApplyBatch(entries []Entry) [][]byte
}

// DurableMachine is a StateMachine that stores its state itself, in files of its own. So a start need not
// restore a large snapshot. The group still has snapshots, for other members and in case that the machine has
// lost data.
//
// An index counts only within one group. So if a host gets a new replica and the machine has already stored
// commands, or if it has stored more than the host has ever had, the group's snapshot replaces that state. If
// the replica has no snapshot, it stops with ErrStopped, and the files stay as they are.
type DurableMachine interface {
	StateMachine
	// Applied returns the Index of the last command whose effects the stored state has, or 0. Each command must
	// be stored atomically with its Index. The last commands may be lost in a crash: they are applied again.
	Applied() (index uint64, err error)
	// RestoreAt is called instead of Restore. It replaces the whole state, whose last command has this Index.
	// The new state must be durable when RestoreAt returns.
	RestoreAt(r io.Reader, index uint64) error
}

// ComparableMachine is a StateMachine whose replicas Group.Compare can compare. Snapshots cannot be compared,
// because equal states may have different ones, for example in the order of a map.
type ComparableMachine interface {
	StateMachine
	// CanonicalSnapshot is like Snapshot, but write must write the same bytes for equal states, on every host
	// and after every Restore. They are only hashed, so they may be a checksum that the machine maintains. If
	// its snapshots are deterministic, a machine returns Snapshot().
	CanonicalSnapshot() (write func(io.Writer) error, err error)
}

// Entry is a committed command.
type Entry struct {
	// Index is the number of the command: 1 for the group's first one, and one more for each that follows. Only
	// Group.RestoreAbove skips numbers.
	Index uint64
	// Term is the term of the leader that proposed the command. It never decreases.
	Term uint64
	// Time is when the command was proposed, by the leader's clock. It never decreases.
	Time    time.Time
	Command []byte
	// Extensions are the bytes of the option WithExtensions, or nil. Apply may keep them, but not change them.
	Extensions []byte
}

// Result is the answer to a command.
type Result struct {
	// Data is what the state machine has returned.
	Data []byte
	// Index is the number of the command; see Entry.
	Index uint64
	// Repeated is set if the command was applied before; see Once.
	Repeated bool
}

// Consistency determines how recent the state is that a read sees.
type Consistency uint8

const (
	// Linearizable reads see all commands that were acknowledged before the read began. The leader asks a
	// majority of the members.
	Linearizable Consistency = iota
	// Leased reads see the same. But the leader answers without messages while it has a lease. That relies on
	// clocks that run at almost the same speed, whatever time they show. On a host without a lease, such a read
	// is Linearizable.
	Leased
	// Stale reads see the state of this host, which may be old. They need no leader.
	Stale
)

func (c Consistency) String() string {
	return nameOf("Consistency", uint8(c), "linearizable", "leased", "stale")
}

// Member is a host of a group.
type Member struct {
	Addr string
	Role Role
}

// Peer is what a host knows of a member. Only the leader's host sets Lag and LastContact, and not for itself.
type Peer struct {
	// Name is the member's Config.Name, or empty until the member has told it to this host.
	Addr, Name string
	// Lag is the number of entries of the raft log that the member has not acknowledged to this leader.
	Lag uint64
	// LastContact is the time since the member has answered this leader, or the largest Duration if it never
	// has.
	LastContact time.Duration
}

// RaftLog has indexes of a host's raft log. They count differently from Entry.Index: an entry can have many
// commands, and raft adds entries of its own.
type RaftLog struct {
	// First is the oldest entry that the host keeps for members that are behind, and Last the newest one.
	First, Last uint64
	// Committed is the last entry that the host knows to be committed, and Applied the last one whose commands
	// its state has.
	Committed, Applied uint64
}

// Status describes a group as one host sees it.
type Status struct {
	// Self is this host. Leader is the group's leader, with an empty address if this host knows none.
	Self, Leader Member
	Members      []Member
	// Peers has more about each member, in the order of Members.
	Peers []Peer
	// Down are the addresses of the members that have not answered the leader for five election timeouts. Only
	// the leader's host knows them.
	Down []string
	// Config changes with the members; see Group.Change.
	Config uint64
	// Term is the number of the present leadership.
	Term uint64
	// LastContact is the time since this host has heard from the leader, and 0 on the leader's host. It is the
	// largest Duration if the host has heard from no leader since it started.
	LastContact time.Duration
	// Applied is the Index of the last command in this host's state, and Snapshot that of the last command in
	// its latest snapshot. Both are 0 without a command.
	Applied, Snapshot uint64
	Log               RaftLog
	// Consistency is the level at which Read or Snapshot was served. In every other Status it is Stale.
	Consistency Consistency
	// Err is Group.Err: nil while the replica on this host works.
	Err error
}
