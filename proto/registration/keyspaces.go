package registration

import (
	"cmp"
	"slices"

	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Keyspace is a keyspace as stores know it.
type Keyspace struct {
	ID       uint32 `json:"id"`
	Name     string `json:"name"`
	Disabled bool   `json:"disabled,omitempty"`
	// Archived is set, with Disabled, while the keyspace is being deleted.
	Archived bool           `json:"archived,omitempty"`
	Limits   KeyspaceLimits `json:"limits,omitzero"`
	// Full is set if stores must reject writes that add data, and Fragmented if they must reject clients'
	// splits.
	Full       bool `json:"full,omitempty"`
	Fragmented bool `json:"fragmented,omitempty"`
}

// KeyspaceLimits are the limits of a keyspace. 0 means no limit.
type KeyspaceLimits struct {
	// Space is the quota in bytes, for one replica of all the keyspace's regions.
	Space uint64 `json:"space,omitempty"`
	// Requests, ReadBandwidth and WriteBandwidth are keys and bytes per second, in each store.
	Requests       uint64 `json:"requests,omitempty"`
	ReadBandwidth  uint64 `json:"read_bandwidth,omitempty"`
	WriteBandwidth uint64 `json:"write_bandwidth,omitempty"`
}

// KeyspaceIDs is an immutable set of IDs of keyspaces: runs in ascending order, with gaps between them. A
// cluster that creates and deletes a keyspace for each test run therefore sends a short list.
type KeyspaceIDs []IDRun

// IDRun has the IDs from First to Last, inclusive.
type IDRun struct {
	First uint32 `json:"first"`
	Last  uint32 `json:"last"`
}

// Has reports whether the set contains an ID.
func (s KeyspaceIDs) Has(id uint32) bool {
	i, _ := slices.BinarySearchFunc(s, id, func(r IDRun, id uint32) int { return cmp.Compare(r.Last, id) })
	return i < len(s) && s[i].First <= id
}

// With returns the set with further IDs.
func (s KeyspaceIDs) With(more ...IDRun) (union KeyspaceIDs) {
	all := slices.Concat(s, more)
	slices.SortFunc(all, func(a, b IDRun) int { return cmp.Compare(a.First, b.First) })
	for _, r := range all {
		if n := len(union); n > 0 && r.First <= union[n-1].Last+1 {
			union[n-1].Last = max(union[n-1].Last, r.Last)
		} else {
			union = append(union, r)
		}
	}
	return union
}

// Range returns the boundaries of the run's keys of one mode, in the form in which stores keep them.
func (r IDRun) Range(m keyspace.Mode) (start, end []byte) {
	start, _ = keyspace.Range(m, r.First)
	_, end = keyspace.Range(m, r.Last)
	return start, end
}

// Deleted returns the keyspaces whose keys stores must delete. A cluster that was emptied and holds another
// kind of data has none: its users' keys may begin with the same bytes.
func (c *Cluster) Deleted() KeyspaceIDs {
	if c.Data != KeyspaceData || c.Emptying != 0 {
		return nil
	}
	return c.DeletedKeyspaces
}
