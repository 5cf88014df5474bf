package machine

import (
	stderrors "errors"
	"fmt"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/raft"
)

// OlderCopyError means that a region's log ends before an entry that the store has acknowledged. An older
// copy of the data directory, or of a part of it, was restored. The store has lost votes and
// acknowledgements, in other regions too, so it must not run.
type OlderCopyError struct {
	StoreID, RegionID, PeerID uint64
	// Last is the log's last index, and Acknowledged the index that the log should contain.
	Last, Acknowledged uint64
}

// Error describes the problem and its solution in one line.
func (e *OlderCopyError) Error() string {
	return fmt.Sprintf("region %d (peer %d): the raft log ends at entry %d, but store %d has acknowledged entry %d: its data directory, or a part of it, "+
		"is an older copy, or the disk has lost writes. %s", e.RegionID, e.PeerID, e.Last, e.StoreID, e.Acknowledged,
		registration.OlderCopyAdvice(e.StoreID))
}

// refused handles a message that raft has rejected. Most such messages come from an unknown peer, and can be
// dropped. But if a message proves that this store has lost entries, the store must stop.
func (p *peer) refused(r *round, err error) {
	var lost *raft.LostEntriesError
	if stderrors.As(err, &lost) && r.effects.Err == nil {
		r.effects.Err = &OlderCopyError{
			StoreID: r.cfg.StoreID, RegionID: p.regionID, PeerID: p.id, Last: lost.Last,
			Acknowledged: lost.Acknowledged,
		}
	}
}
