package replica

import "io"

// LogStore stores the raft logs of one host; see Config.Log. A log has a number, a state, and entries with
// consecutive indexes. A store treats states and the data of entries as opaque bytes: the host adds and
// checks checksums. Every number, index and term is below 2^63, so it fits into a signed integer. 0 is a
// valid number of a log, but no index.
//
// Calls of Write never overlap. The other methods may run at any time, also during a Write. Each call must
// see the result of all Writes that have returned, and either all or nothing of one in progress. A store must
// not keep or change its arguments, and the slices that it returns belong to the caller. Absence is never an
// error. Every error stops the host, except in the regular check that the store still has its data.
//
// Package storetest checks a store against these rules. The interface will never gain a method.
type LogStore interface {
	// Write applies the updates in their order, and atomically: after a crash, the store has all of them or
	// none. Several updates may be for the same log.
	//
	// With sync, this Write and all earlier ones are durable when it returns, also if updates is empty. Without
	// sync, a crash may undo it, but only together with all later Writes. A store may sync every Write.
	Write(updates []LogUpdate, sync bool) error
	// Entries returns a log's entries from index lo on, in order. It stops before index hi, at the end of the
	// log, or after the entry with which the sum of len(Data) reaches maxBytes, whichever comes first. So it
	// returns the entry lo whatever its size. If the log does not have the entry lo, Entries returns no entry
	// at all. The host passes lo < hi and maxBytes > 0.
	Entries(log, lo, hi, maxBytes uint64) ([]LogEntry, error)
	// State describes a log. It returns the zero LogState for a log that does not exist.
	State(log uint64) (LogState, error)
	// Logs returns the numbers of the logs that have a state, each once, in any order.
	Logs() ([]uint64, error)
}

// LogUpdate changes one log, and creates it if it does not exist. The fields take effect in the order in
// which they stand here. A field with its zero value changes nothing.
type LogUpdate struct {
	// Log is the number of the log. It is not the number of a group.
	Log uint64
	// Destroy deletes all entries and the state.
	Destroy bool
	// Reset deletes all entries, and keeps the state.
	Reset bool
	// CompactTo deletes the entries with a lower index, which may be none or all of them. The store may free
	// their space later, but must not return them any more.
	CompactTo uint64
	// Entries replace the end of the log: first delete every entry whose index is Entries[0].Index or higher,
	// then add these. Their indexes are consecutive. If older entries remain, Entries[0] directly follows them.
	// Otherwise it may have any index.
	Entries []LogEntry
	// State replaces the log's state, unless it is empty. It contains raft's term and vote, and has less than
	// 100 bytes.
	State []byte
}

// LogEntry is an entry of a raft log. It may contain many commands.
type LogEntry struct {
	Index, Term uint64
	// Data is never empty. It has less than 5 MiB.
	Data []byte
}

// LogState describes a log.
type LogState struct {
	// State is the last LogUpdate.State, or empty if the log has none.
	State []byte
	// First and Last are the lowest and the highest index of the log's entries. Both are 0 if it has none.
	First, Last uint64
}

// StableStore stores a few small records of one host, such as its identity; see Config.Stable. Keys and
// values are arbitrary bytes and never empty. A key has at most 256 bytes, and a value at most 64 KiB.
//
// Calls of Set never overlap with each other or with LogStore.Write. Get may run at any time. A store must
// not keep or change its arguments, and the value that it returns belongs to the caller. Every error stops
// the host. One value may implement both StableStore and LogStore.
//
// Package storetest checks a store against these rules. The interface will never gain a method.
type StableStore interface {
	// Get returns the value of a key. If the key was never set, it returns nil and no error.
	Get(key []byte) ([]byte, error)
	// Set replaces the value of a key atomically. The value is durable when Set returns.
	Set(key, value []byte) error
}

// SnapshotStore stores the snapshots of one host's state machines; see Config.Snapshots. A snapshot is a name
// and opaque bytes of any length, which never change. The host adds and checks checksums. A name has at most
// 64 characters, which are lowercase letters, digits and hyphens. The host never creates a name that exists.
//
// All methods may run concurrently, and several writers and readers may be open. An open writer or reader
// must not block other calls, nor those of the host's other stores. The host never deletes a snapshot that it
// is writing or reading. It tries Delete again after an error. Every other error stops the host.
//
// Package storetest checks a store against these rules. The interface will never gain a method.
type SnapshotStore interface {
	// Create begins a snapshot. Until its Commit, List must not return the name and Open must fail, also after
	// a crash. The store itself must free the space of snapshots that a crash has interrupted.
	Create(name string) (SnapshotWriter, error)
	// Open returns the bytes of a committed snapshot, or an error if there is none with this name. The host may
	// close the reader before its end.
	Open(name string) (io.ReadCloser, error)
	// List returns the names of all committed snapshots, each once, in any order.
	List() ([]string, error)
	// Delete deletes a snapshot. It returns nil if there is none with this name. A crash may undo a Delete.
	Delete(name string) error
}

// SnapshotWriter writes one snapshot. The host uses it from one goroutine at a time, and ends it with exactly
// one call of either Commit or Abort.
type SnapshotWriter interface {
	// Write appends bytes. It must not keep p. A snapshot may be larger than the host's memory.
	Write(p []byte) (n int, err error)
	// Commit makes the whole snapshot visible, atomically. It is durable when Commit returns nil.
	Commit() error
	// Abort discards what was written.
	Abort() error
}
