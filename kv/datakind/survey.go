package datakind

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// Store is what a survey reads.
type Store struct {
	// Views visits the published views of the replicas.
	Views func(visit func(regionID uint64, v *machine.RegionView) bool)
	// Inspect returns the report of a replica's worker, or nil if it does not answer. It may wait.
	Inspect func(regionID uint64) *machine.PeerReport
	Data    engine.Engine
}

// Findings are the result of a survey.
type Findings struct {
	// Logs has the logs of the replicas that could contain the keys, by region. It is nil if one is unknown.
	Logs map[uint64]machine.LogStatus
	// Data describes, for the administrator, a key that must not exist; it is empty if there is none. An old
	// version, a lock or a record counts too. Leads is set if the store leads a region with such a key.
	Data  string
	Leads bool
}

// Survey examines a store. It reads the logs first, so that the data includes all entries that count as
// applied.
func Survey(c *Check, s Store) Findings {
	f := Findings{Logs: make(map[uint64]machine.LogStatus)}
	for _, v := range c.replicas(s) {
		report := s.Inspect(v.Region.Id)
		if report == nil {
			f.Logs = nil
			break
		}
		f.Logs[v.Region.Id] = report.Log
	}
	snap := s.Data.NewSnapshot()
	defer func() { _ = snap.Close() }() // an error does not invalidate what was read
	for _, v := range c.replicas(s) {
		if !v.Initialized || f.Data != "" && !v.IsLeader {
			continue
		}
		found, err := c.find(snap, v.Region)
		if err != nil { // it may contain data
			f.Data = "a part that cannot be read: " + err.Error()
			break
		}
		if found == "" {
			continue
		}
		if f.Data, f.Leads = found, v.IsLeader; f.Leads {
			break
		}
	}
	return f
}

// replicas returns the replicas that a check concerns, ordered by region.
func (c *Check) replicas(s Store) (views []*machine.RegionView) {
	s.Views(func(id uint64, v *machine.RegionView) bool {
		_, wanted := c.logs[id]
		if wanted || v.Initialized && slices.ContainsFunc(c.ranges, func(in engine.Range) bool {
			return Overlap(v.Region, in) != nil
		}) {
			views = append(views, v)
		}
		return true
	})
	slices.SortFunc(views, func(a, b *machine.RegionView) int { return cmp.Compare(a.Region.Id, b.Region.Id) })
	return views
}

// find describes the first key of a region in the check's ranges, or returns an empty string.
func (c *Check) find(snap engine.Snapshot, r *metapb.Region) (string, error) {
	for _, in := range c.ranges {
		part := Overlap(r, in)
		if part == nil {
			continue
		}
		switch cf, key, err := FirstKey(snap, *part); {
		case err != nil:
			return "", err
		case key == nil:
		case c.reserving:
			return fmt.Sprintf("the %q in region %d", userdata.Key(userKey(cf, key)), r.Id), nil
		default:
			return fmt.Sprintf("column family %s of region %d", cf, r.Id), nil
		}
	}
	return "", nil
}

// userKey returns the user's form of a stored key of a transaction.
func userKey(cf engine.CF, key []byte) []byte {
	if encoded, _, err := keys.SplitVersion(key); err == nil && cf != engine.Lock {
		key = encoded
	}
	if user, err := keys.DecodeKey(key); err == nil {
		return user
	}
	return key
}

// allApplied reports whether no log has an entry that could still add data.
func (f *Findings) allApplied() bool {
	for _, log := range f.Logs { // order-free: all must be applied
		if log.Applied != log.Last {
			return false
		}
	}
	return f.Logs != nil
}

// lastIndexes returns the last index of each log, or nil if one is unknown.
func (f *Findings) lastIndexes() map[uint64]uint64 {
	if f.Logs == nil {
		return nil
	}
	last := make(map[uint64]uint64, len(f.Logs))
	for id, log := range f.Logs { // order-free: each region has its own entry
		last[id] = log.Last
	}
	return last
}

// reached reports whether the replicas have applied their logs up to the given indexes. A replica that no
// longer exists was merged, after it had applied its log, or is elsewhere.
func (f *Findings) reached(indexes map[uint64]uint64) bool {
	for id, log := range f.Logs { // order-free: all must have reached theirs
		if log.Applied < indexes[id] {
			return false
		}
	}
	return f.Logs != nil
}

// Overlap returns the part of a range that is in a region, or nil.
func Overlap(r *metapb.Region, in engine.Range) *engine.Range {
	part := engine.Range{Start: r.StartKey, End: r.EndKey}
	if bytes.Compare(in.Start, part.Start) > 0 {
		part.Start = in.Start
	}
	if len(part.End) == 0 || len(in.End) > 0 && bytes.Compare(in.End, part.End) < 0 {
		part.End = in.End
	}
	if len(part.End) > 0 && bytes.Compare(part.Start, part.End) >= 0 {
		return nil
	}
	return &part
}

// FirstKey returns the first key in a range of the first column family that has one there. The key is nil if
// the range has no data.
func FirstKey(snap engine.Snapshot, in engine.Range) (cf engine.CF, key []byte, err error) {
	for _, cf := range engine.DataCFs {
		it, err := snap.NewIterator(cf, engine.IterOptions{Lower: in.Start, Upper: in.End, KeyOnly: true})
		if err != nil {
			return cf, nil, err
		}
		if it.SeekGE(nil) {
			key = append([]byte{}, it.Key()...)
		}
		if err := it.Close(); err != nil || key != nil {
			return cf, key, err
		}
	}
	return 0, nil, nil
}
