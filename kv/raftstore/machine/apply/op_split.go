package apply

import (
	"bytes"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file applies a split. op_split.go in package machine describes the whole operation.

// SplitDone reports a split.
type SplitDone struct {
	// Parts are the resulting regions, with the split region at the end. Begun are the new ones that have a
	// peer on this store now.
	Parts, Begun []*metapb.Region
}

func (a *applier) applySplit(c *entry.Part, batch engine.Batch) error {
	parts, err := entry.DecodeSplit(c.Body)
	if err != nil {
		return err
	}
	regions, err := rules.Divide(a.region, parts)
	if err != nil {
		return err
	}
	a.siblings, a.region = regions[:len(regions)-1], regions[len(regions)-1]
	if region.FindPeer(a.region, a.peerID) == nil {
		putRegionState(batch, rules.TombstoneState(a.region, a.peerID, a.storeID, a.records, nil))
	} else {
		a.putRegion(batch)
	}
	a.results.Split = &SplitDone{Parts: regions}
	return nil
}

// splitOff creates the new regions, except those whose peer on this store is already destroyed.
func (m *Machine) splitOff(from *applier, batch engine.Batch) {
	s, gaps := from.results.Split, from.gaps
	from.setGaps(batch, gaps.Within(from.region.StartKey, from.region.EndKey))
	for _, r := range s.Parts[:len(s.Parts)-1] {
		self := region.FindPeerOn(r, m.storeID)
		if self == nil || m.tombstones[r.Id].PeerID >= self.Id {
			eraseRange(batch, r.StartKey, endOf(r))
			continue
		}
		if old := m.appliers[r.Id]; old != nil {
			panic(errors.Errorf("region %d: a split creates peer %d, but peer %d already has data", r.Id, self.Id, old.peerID))
		}
		m.begin(r, self.Id, from.records, batch)
		m.appliers[r.Id].setGaps(batch, gaps.Within(r.StartKey, r.EndKey).Inherited())
		m.appliers[r.Id].setDoubts(batch, Doubts{}.inherit(from.doubts, logstore.InitIndex))
		s.Begun = append(s.Begun, r)
	}
}

// begin adds a region whose log begins on this store.
func (m *Machine) begin(r *metapb.Region, self uint64, records []*raft_serverpb.MergedRecord, batch engine.Batch) {
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	a := &applier{region: r, peerID: self, storeID: m.storeID, applied: at, truncated: at, records: records}
	m.appliers[r.Id] = a
	a.putRegion(batch)
	a.putApplyState(batch)
}

func eraseRange(batch engine.Batch, start, end []byte) {
	for _, cf := range engine.DataCFs {
		batch.DeleteRange(cf, start, end)
	}
}

// eraseOutside deletes the data of a region that lies outside of its range after a snapshot.
func eraseOutside(batch engine.Batch, old, now *metapb.Region) {
	if bytes.Compare(old.StartKey, now.StartKey) < 0 {
		end := now.StartKey
		if len(old.EndKey) > 0 && bytes.Compare(old.EndKey, end) < 0 {
			end = old.EndKey
		}
		eraseRange(batch, old.StartKey, end)
	}
	if len(now.EndKey) > 0 && (len(old.EndKey) == 0 || bytes.Compare(now.EndKey, old.EndKey) < 0) {
		start := now.EndKey
		if bytes.Compare(old.StartKey, start) > 0 {
			start = old.StartKey
		}
		eraseRange(batch, start, endOf(old))
	}
}
