// Package purge (internal) finds the keys of deleted keyspaces in a store, and returns the writes that delete
// them. The store calls it regularly, and proposes the writes, so all replicas delete at the same index.
//
// The scheduler could instead send one deletion to each region. But keys can appear after it: a write may
// have waited for a lock since before the deletion, and a store that was cut off from the scheduler may have
// served an old client. These would never be deleted. So each leader looks again and again, which costs a
// few seeks for each run of deleted IDs, and writes nothing while it finds nothing.
//
// The writes take no latches. So gc may still write for a lock that it has just read, and the next look
// deletes that too.
package purge

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Deletion is a write to one region.
type Deletion struct {
	Target storage.Target
	Writes []storage.Modify
}

// Found is the result of one look.
type Found struct {
	// Left are the runs of which the store has keys, also in regions that it does not lead.
	Left      registration.KeyspaceIDs
	Deletions []Deletion
	// Purged are the keyspaces that are being deleted, and of which the store has no keys.
	Purged []uint32
}

// Look searches a store's data for the keys of deleted keyspaces. leading returns the regions that the store
// leads.
func Look(data engine.Engine, c *registration.Cluster, leading func() []*metapb.Region) (Found, error) {
	deleted := c.Deleted()
	if len(deleted) == 0 {
		return Found{}, nil
	}
	var found Found
	s := search{snap: data.NewSnapshot()}
	for _, run := range deleted {
		if s.holdsRun(run) {
			found.Left = append(found.Left, run)
			found.Deletions = append(found.Deletions, s.deletions(run, leading())...)
		}
	}
	for _, k := range c.Keyspaces {
		if deleted.Has(k.ID) && !s.holdsRun(registration.IDRun{First: k.ID, Last: k.ID}) {
			found.Purged = append(found.Purged, k.ID)
		}
	}
	if err := cmp.Or(s.err, s.snap.Close()); err != nil {
		return Found{Left: found.Left, Deletions: found.Deletions}, err
	}
	return found, nil
}

// Emptied returns the keyspaces whose last keys have disappeared since an earlier look, so that the store can
// free their space. A follower may never see the keys after it has heard of their deletion.
func (f Found) Emptied(before Found) (ids registration.KeyspaceIDs) {
	for _, run := range before.Left {
		if !f.Left.Has(run.First) {
			ids = ids.With(run)
		}
	}
	for _, id := range f.Purged {
		if !slices.Contains(before.Purged, id) {
			ids = ids.With(registration.IDRun{First: id, Last: id})
		}
	}
	return ids
}

// Unerased divides the runs of deleted keyspaces that have no keys into those whose recorded erasure still
// holds, and those that are due. Only a record of exactly the same run counts, and all others are dropped: a
// run grows with further deletions, and shrinks if a recovered scheduler has forgotten one.
func (f Found) Unerased(deleted, recorded registration.KeyspaceIDs) (erased, due registration.KeyspaceIDs) {
	for _, run := range deleted {
		switch {
		case f.Left.Has(run.First):
		case slices.Contains(recorded, run):
			erased = append(erased, run)
		default:
			due = append(due, run)
		}
	}
	return erased, due
}

// Inside reports whether a region lies within deleted keyspaces.
func Inside(deleted registration.KeyspaceIDs, r *metapb.Region) bool {
	for _, run := range deleted {
		for _, mode := range modes {
			start, end := run.Range(mode)
			if bytes.Compare(r.StartKey, start) >= 0 && len(r.EndKey) > 0 && bytes.Compare(r.EndKey, end) <= 0 {
				return true
			}
		}
	}
	return false
}

// Describe adds to a store's description which keyspaces it rejects, and which of these it has purged.
func Describe(self *registration.Store, archived, purged []uint32) {
	for _, id := range archived {
		if slices.Contains(purged, id) {
			self.Purged = append(self.Purged, id)
		} else {
			self.Archived = append(self.Archived, id)
		}
	}
}

var modes = [...]keyspace.Mode{keyspace.Raw, keyspace.Txn}

// search reads a snapshot, and keeps its first error.
type search struct {
	snap engine.Snapshot
	err  error
}

// deletions returns a write for each region with keys of a run.
func (s *search) deletions(run registration.IDRun, regions []*metapb.Region) (list []Deletion) {
	for _, r := range regions {
		var writes []storage.Modify
		for _, mode := range modes {
			start, end := run.Range(mode)
			if bytes.Compare(r.StartKey, start) > 0 {
				start = r.StartKey
			}
			if len(r.EndKey) > 0 && bytes.Compare(r.EndKey, end) < 0 {
				end = r.EndKey
			}
			for _, cf := range engine.DataCFs {
				if bytes.Compare(start, end) < 0 && s.holds(cf, start, end) {
					writes = append(writes, storage.Modify{Op: storage.DeleteRange, CF: cf, Key: start, Value: end})
				}
			}
		}
		if len(writes) > 0 {
			at := storage.Target{RegionID: r.Id, Epoch: r.RegionEpoch, AllowedOn: disk_usage.DiskUsage_AlreadyFull}
			list = append(list, Deletion{at, writes})
		}
	}
	return list
}

func (s *search) holdsRun(run registration.IDRun) bool {
	for _, mode := range modes {
		start, end := run.Range(mode)
		for _, cf := range engine.DataCFs {
			if s.holds(cf, start, end) {
				return true
			}
		}
	}
	return false
}

// holds reports whether a range has a key. A range that cannot be read may have one.
func (s *search) holds(cf engine.CF, start, end []byte) bool {
	found := false
	it, err := s.snap.NewIterator(cf, engine.IterOptions{Lower: start, Upper: end, KeyOnly: true})
	if err == nil {
		found = it.SeekGE(nil)
		err = it.Close()
	}
	if s.err == nil {
		s.err = err
	}
	return found || err != nil
}
