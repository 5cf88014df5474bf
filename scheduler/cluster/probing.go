package cluster

import (
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// A new leader reports as soon as a majority has answered it. It does not know the logs of the other peers
// yet, and calls them pending until they answer too. So after most transfers and splits, a complete replica
// is pending for a moment. The schedule waits for it, but the health must not report a risk.

// probeTimeout is the time in which a new leader hears from each running peer, and reports that.
const probeTimeout = 5 * time.Second

// NoteProbing records whether a report's pending peers may only be unknown to a new leader. old is the
// region's previous state, or nil. It must precede PutRegion.
func (r *Region) NoteProbing(old *Region, now time.Time) {
	switch {
	case len(r.Pending) == 0:
	case old == nil, old.Leader != nil && old.Term < r.Term && len(old.Pending) == 0:
		until := now.Add(probeTimeout)
		r.probingUntil = &until
	default:
		r.probingUntil = old.probingUntil
	}
}

// LacksData reports whether a peer is pending for another reason than that its leader is new.
func (r *Region) LacksData(p *metapb.Peer, now time.Time) bool {
	return r.IsPending(p.Id) && (r.probingUntil == nil || !now.Before(*r.probingUntil))
}
