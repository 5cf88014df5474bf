package apply

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// This file applies a consistency check. op_hash.go in package machine describes the whole operation.

// ComputeHash is a job that hashes the region in Snapshot, which shows it directly after the entry At. The
// job closes Snapshot. HashComputed answers it.
type ComputeHash struct {
	RegionID, PeerID uint64
	Region           *metapb.Region
	At               logstore.EntryID
	// Parts: the region's parts are hashed, too.
	Parts bool
	// Copied: the replica is a copy that no comparison has confirmed.
	Copied bool
	// The shell takes Snapshot between two batches.
	Snapshot engine.Snapshot
}

func (t *ComputeHash) JobRegion() uint64 { return t.RegionID }

// applyComputeHash requests a snapshot directly after this entry.
func (a *applier) applyComputeHash() { a.hash = true }

func (a *applier) takeHash(round *Effects) {
	if a.hash {
		a.hash = false
		a.results.HashAt = a.applied.Index
		round.Hash = &ComputeHash{
			RegionID: a.region.Id, PeerID: a.peerID, Region: a.region, At: a.applied, Parts: a.partsAt == a.applied.Index,
			Copied: a.doubts.CopiedAt > 0,
		}
	}
}

// orderParts handles the HashParts of t, and reports whether it is set.
func (m *Machine) orderParts(t *Work) bool {
	if a := m.appliers[t.RegionID]; t.HashParts > 0 && a != nil && a.peerID == t.PeerID {
		a.partsAt = t.HashParts
	}
	return t.HashParts > 0
}

func (a *applier) applyVerifyHash(c *entry.Part) error {
	index, hash, err := entry.DecodeVerifyHash(c.Body)
	if err == nil {
		a.results.Verify = &Verdict{index, hash}
	}
	return err
}

// Verdict is a leader's hash at an index.
type Verdict struct{ Index, Hash uint64 }
