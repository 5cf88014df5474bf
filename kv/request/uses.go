package request

// Uses are the keys that a request names, as its client sends them. A command lists them once, in its Needs.
// The store checks grants and keyspaces with them (commands.Gate), orders readers by them, and counts the
// request for their keyspace. A request that names nothing may use every key of its region, so a command that
// forgets its keys needs more rights, never fewer.
type Uses struct {
	// Keys and Ranges are what the command reads or changes.
	Keys   [][]byte
	Ranges []KeyRange
	// Changes, unless 0, is the number of Keys that the command changes. It only reads the other Keys and the
	// Ranges.
	Changes int
	// Others are keys that the command only refers to, such as the primary key of a new lock. They may be in
	// other regions.
	Others [][]byte
	// Adds is the size of the keys and values that the command stores. It is 0 for one that only reads, deletes
	// or locks, which a full keyspace allows.
	Adds int
	// Rows is the greatest number of rows that a scan requests from a range.
	Rows uint32
	// Prewrite is zero for all other requests.
	Prewrite Prewrite

	// AnyMode is set if a client of either API version may name the keys of any keyspace. A client of version 1
	// that runs gc resolves the locks of all keyspaces, and would otherwise stop at the first of them.
	AnyMode bool
	// OmitsKeyspaces is set for a scan that skips the keys of keyspaces if its API version is 1. It may then
	// name any range, so that programs that list everything continue to work.
	OmitsKeyspaces bool
	// Ends is set if the command ends transactions, which a disabled keyspace allows. ForReaders is set if a
	// reader must send it when it finds a lock.
	Ends, ForReaders bool
}

// Prewrite is what the rate limits of a keyspace need to know of a step that precedes the decision of a
// commit: a prewrite, a validation, or an atomic command.
type Prewrite struct {
	// StartTS identifies the transaction.
	StartTS uint64
	// OthersExpire is set if the transaction may have other locks, which expire while it waits.
	OthersExpire bool
	// OnlyReceipt is set if its only value is a small receipt of the HTTP gateway, which a full keyspace allows.
	OnlyReceipt bool
}

// Changed returns the uses without those that a command with Changes only reads.
func (u *Uses) Changed() Uses {
	changed := *u
	if u.Changes > 0 {
		changed.Keys, changed.Ranges = u.Keys[:u.Changes], nil
	}
	return changed
}

// Whole reports whether the request uses keys of its region that it does not name.
func (u *Uses) Whole() bool { return len(u.Keys)+len(u.Ranges)+len(u.Others) == 0 }

// First returns the first key, or the start of the first range; nil if there is none.
func (u *Uses) First() []byte {
	switch {
	case len(u.Keys) > 0:
		return u.Keys[0]
	case len(u.Ranges) > 0:
		return u.Ranges[0].Start
	case len(u.Others) > 0:
		return u.Others[0]
	}
	return nil
}

// OneKey returns the uses of a request for one key.
func OneKey(key []byte) Uses { return Uses{Keys: [][]byte{key}} }

// OneRange returns the uses of a request for the keys from start to end. In reverse, start is the upper
// bound.
func OneRange(start, end []byte, reverse bool) Uses {
	if reverse {
		start, end = end, start
	}
	return Uses{Ranges: []KeyRange{{Start: start, End: end, Reverse: reverse}}}
}

// KeysOf returns the keys of pairs or mutations.
func KeysOf[T interface{ GetKey() []byte }](list []T) [][]byte {
	users := make([][]byte, len(list))
	for i, item := range list {
		users[i] = item.GetKey()
	}
	return users
}
