package entry

import (
	"fmt"
)

// Kind is the type of a part.
type Kind byte

// The kinds of part. The numbers are on disk: never change one. A build that does not know a kind cannot
// apply it, so a new kind must not be proposed before a closing feature is on (package feature).
const (
	Write      Kind = 1
	CompactLog Kind = 2
	ChangePeer Kind = 3
	Split      Kind = 4
	// PrepareMerge and RollbackMerge are in the log of a merge's source, CommitMerge is in the log of its
	// target.
	PrepareMerge  Kind = 5
	CommitMerge   Kind = 6
	RollbackMerge Kind = 7
	// Expire is a write whose effect depends on the stored values.
	Expire Kind = 8
	// ComputeHash makes every replica hash its data at this index. VerifyHash carries the leader's hash for
	// comparison.
	ComputeHash Kind = 9
	VerifyHash  Kind = 10
	// Ingest adds tables, which all replicas have, to the region's data.
	Ingest Kind = 11
)

// name is the only table of kinds. It returns "" for a kind that this build does not know, which Decode
// refuses.
func (k Kind) name() string {
	switch k {
	case Write:
		return "write"
	case CompactLog:
		return "log compaction"
	case ChangePeer:
		return "change of peers"
	case Split:
		return "split"
	case PrepareMerge:
		return "merge preparation"
	case CommitMerge:
		return "merge"
	case RollbackMerge:
		return "merge rollback"
	case Expire:
		return "expiry"
	case ComputeHash:
		return "hash"
	case VerifyHash:
		return "hash comparison"
	case Ingest:
		return "bulk load"
	}
	return ""
}

func (k Kind) String() string {
	if name := k.name(); name != "" {
		return name
	}
	return fmt.Sprintf("kind %d", byte(k))
}
