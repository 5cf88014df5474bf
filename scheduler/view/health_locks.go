package view

import (
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// expiredLocks adds a finding about each store in which an expired lock keeps blocking other transactions.
func (e *examination) expiredLocks(stores []*cluster.Store, now time.Time) {
	for _, s := range stores {
		if s.Self.ExpiredLockOwner != 0 && !s.Silent(now) {
			e.find(api.Waits, time.Time{}, "shoal ctl txn list",
				"the transaction is abandoned, or its program keeps it open for long. End that program. If the lock "+
					"stays, the waiting clients do not resolve locks: remove it with `shoal ctl txn unlock`",
				"an expired lock of transaction %d blocks other transactions in store %d", s.Self.ExpiredLockOwner, s.ID())
		}
	}
}

// longWaits adds one finding if transactions wait long for a key. It omits the key, because not all who may
// read the health may see users' keys.
func (e *examination) longWaits(stores []*cluster.Store, now time.Time) {
	if slices.ContainsFunc(stores, func(s *cluster.Store) bool { return s.Self.Load.LongWaits && !s.Silent(now) }) {
		e.find(api.Waits, time.Time{}, "shoal ctl txn contention",
			"find the key with `shoal ctl txn contention`, and shorten the transactions that write it",
			"transactions wait long at a hot key")
	}
}
