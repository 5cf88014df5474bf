package request

import (
	"time"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

// Earlier leaders on other stores have served readers too. The scheduler issued the versions of these readers
// before the leader changed, because an old leader serves no reads after another one is elected, or after a
// split or merge. So a timestamp that is fetched later is above all these versions. T7: a store chooses no
// commit timestamp in a region before it has fetched a timestamp from the scheduler for the region's present
// term and range.
//
// The store therefore fetches a timestamp as soon as it leads a region (Executor.Leads), one for all regions
// that need one. A transaction that arrives earlier waits for it (fetch_timestamp.go). An answer without a
// commit timestamp would also be correct, but then the client needs a second phase, and some clients take the
// missing timestamp for a commit at 0. Only a prewrite with Needs.OptionalBound does not wait.

// leadership is the period in which one store leads a region and the region's range does not change.
type leadership struct{ term, version uint64 }

// syncedLeadership is a leadership for which the scheduler has issued a timestamp. All records of earlier
// leaders are at or below since.
type syncedLeadership struct {
	leadership
	since uint64
}

func leadershipOf(snap storage.Snapshot) leadership {
	return leadership{snap.Term(), snap.Region().GetRegionEpoch().GetVersion()}
}

// maxSynced limits the regions in synced. With more of them, some transactions wait for another timestamp.
const maxSynced = 1 << 16

// Leads reports that this store has begun to lead a region, in a term and with a version of its range. Shells
// call it only for regions of transactions. The executor also calls it for each command with Needs.Since,
// because the first region of a new cluster elects its leader before it is known whether the cluster holds
// raw or transactional data.
func (x *Executor) Leads(regionID, term, version uint64) {
	now := leadership{term, version}
	if s := x.memory.synced[regionID]; x.Timestamp != nil && (s == nil || s.term < term || s.version < version) {
		x.sync(regionID, now)
	}
}

// sync fetches a timestamp for a leadership. It does not use the answer to a request that was sent earlier,
// because an earlier leader may have served readers at later timestamps.
func (x *Executor) sync(regionID uint64, now leadership) {
	if asked, is := x.asked[regionID]; !is || asked != now {
		x.unsynced[regionID] = now
		x.fetch()
	}
}

// setSynced records the timestamp that was fetched for some leaderships. lead is Executor.MaxLead.
func (k *leaderMemory) setSynced(asked map[uint64]leadership, ts uint64, lead time.Duration) {
	k.maxTS = max(k.maxTS, ts)
	if len(k.synced)+len(asked) > maxSynced {
		clear(k.synced)
	}
	for regionID, l := range asked { // order-free: each region has its own entry
		k.synced[regionID] = &syncedLeadership{l, ts + uint64(lead.Milliseconds())<<keys.LogicalBits}
	}
}
