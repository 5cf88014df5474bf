package entry

import (
	"fmt"

	"github.com/shoal-kv/shoal/proto/feature"
)

// Kind is the type of a part.
type Kind byte

// The kinds of part. The numbers are on disk: never change one. A build that does not know a kind cannot
// apply it, so a new kind must wait for its feature: see known.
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

// known is the only table of kinds: Decode refuses a kind that is missing here. needs is the feature that the
// cluster must have before the kind is proposed. For a kind that 0.1.0 does not have, it is a closing
// feature of a later level.
func (k Kind) known() (name string, needs feature.Feature) {
	switch k {
	case Write:
		return "write", feature.Released
	case CompactLog:
		return "log compaction", feature.Released
	case ChangePeer:
		return "change of peers", feature.Released
	case Split:
		return "split", feature.Released
	case PrepareMerge:
		return "merge preparation", feature.Released
	case CommitMerge:
		return "merge", feature.Released
	case RollbackMerge:
		return "merge rollback", feature.Released
	case Expire:
		return "expiry", feature.Released
	case ComputeHash:
		return "hash", feature.Released
	case VerifyHash:
		return "hash comparison", feature.Released
	case Ingest:
		return "bulk load", feature.BulkLoad
	}
	return "", feature.Feature{}
}

// Needs returns the feature that introduced the kind; false for a kind that this build does not know.
func (k Kind) Needs() (feature.Feature, bool) {
	name, needs := k.known()
	return needs, name != ""
}

func (k Kind) String() string {
	if name, _ := k.known(); name != "" {
		return name
	}
	return fmt.Sprintf("kind %d", byte(k))
}
