//go:build e2e

package robustness

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// These tests cover the scheduler's work in a cluster of real processes, while clients use the cluster and
// get no error. At full size they need about 15 GB of disk.

// placementMiB returns the amount of data in a cluster.
func placementMiB() int { return size.Pick(24, 2048) }

// placementLimit is the time limit for the scheduler to handle one change of the cluster.
func placementLimit() time.Duration {
	return 2*time.Minute + time.Duration(placementMiB())*500*time.Millisecond
}

// quick lets the scheduler work at full speed, and treat a store as lost after twenty seconds of silence. It
// also makes the scheduler ignore the disk usage, because all stores share the disk.
func (f *fleet) quick() {
	f.must(http.MethodPost, "/config", map[string]any{
		"max-store-down-time": "20s", "store-limit-add-peer": 2000, "store-limit-remove-peer": 2000,
		"leader-schedule-limit": 16,
		"low-space-ratio":       1, "high-space-ratio": 1,
	})
}

// filled returns a fleet of three schedulers and three stores under load.
func filled(t *testing.T) (f *fleet, rest func()) {
	f = startFleet(t, 3, smallPieces(t, size.Pick(768, 24576)))
	f.join(3)
	f.quick()
	rest = f.fill(placementMiB())
	f.within(placementLimit(), "every region has three replicas", f.amiss)
	return f, rest
}

// change changes the cluster: two stores join and get their share; one store is deleted and drained; another
// one is lost permanently and replaced.
func (f *fleet) change() {
	f.t.Logf("%d regions", len(f.Regions()))
	f.join(2)
	f.within(placementLimit(), "two more stores hold their share", func() string {
		if what := f.uneven(0.1); what != "" {
			return what
		}
		return f.amiss()
	})
	drained := f.stores[0]
	f.must(http.MethodDelete, fmt.Sprintf("/store/%d", drained.id), nil)
	drained.dead = true
	f.within(placementLimit(), "the deleted store is a tombstone", func() string {
		for _, s := range f.shown() {
			if s.Store.ID == drained.id && s.Store.State == "Tombstone" {
				return f.amiss()
			}
		}
		return fmt.Sprintf("store %d is not buried: %+v", drained.id, f.shown())
	})
	drained.Kill()
	f.lose(f.stores[1])
	f.within(placementLimit(), "all is even again", func() string { return f.uneven(0.1) })
	f.within(placementLimit(), "no store holds anything else", f.leftover)
}

// lose kills a store permanently, and waits until its replicas are replaced.
func (f *fleet) lose(s *fleetStore) {
	s.Kill()
	s.dead = true
	f.within(placementLimit(), "every region is back at three replicas", f.amiss)
}

// comeBack starts a replaced store again: it removes its old peers, and gets its share of the regions.
func (f *fleet) comeBack(s *fleetStore) {
	s.Start()
	s.dead = false
	f.within(placementLimit(), "a store that comes back after all holds its share again, and nothing else", func() string {
		for _, wrong := range []func() string{func() string { return f.uneven(0.1) }, f.amiss, f.leftover} {
			if what := wrong(); what != "" {
				return what
			}
		}
		return ""
	})
}

// P7, P8: stores join, are deleted, are lost and return. P1, P2, P5, P6, P10: meanwhile the leader of three
// schedulers is killed repeatedly. Timestamps and IDs strictly increase. At the end every region has exactly
// its peers: no operator was lost or took effect twice.
func TestPlacementThroughFailovers(t *testing.T) {
	mostlyWaits(t)
	f, rest := filled(t)
	stop := f.watchGrants()
	var over atomic.Bool
	var kills atomic.Int32
	var wg sync.WaitGroup
	wg.Go(func() { f.killLeaders(&kills, &over) })
	f.change()
	f.comeBack(f.stores[1])
	for turn := 2; int(kills.Load()) < placementKills(); turn = turn%4 + 1 {
		f.lose(f.stores[turn])
		f.comeBack(f.stores[turn])
	}
	over.Store(true)
	wg.Wait()
	stamps, ids := stop()
	t.Logf("%d leaders of the schedulers were killed; %d timestamps and %d ids, each above the last", kills.Load(), stamps,
		ids)
	f.within(placementLimit(), "everything is right when it is over", f.amiss)
	rest()
	var peers []uint64
	for _, r := range f.Regions() {
		for _, p := range r.Peers {
			peers = append(peers, p.ID)
		}
	}
	slices.Sort(peers)
	require.Len(t, slices.Compact(slices.Clone(peers)), len(peers), "a peer's id is used twice")
}

// A zone fails. Because every zone has one replica of each region, no region loses its quorum.
func TestPlacementByZones(t *testing.T) {
	mostlyWaits(t)
	f := startFleet(t, 1, smallPieces(t, size.Pick(768, 6144)))
	for zone := range 3 {
		f.join(2, "--labels", fmt.Sprintf("zone=z%d", zone+1))
		if zone == 0 {
			f.must(http.MethodPost, "/config", map[string]any{"location-labels": "zone", "isolation-level": "zone"})
		}
	}
	f.quick()
	rest := f.fill(size.Pick(16, 512))
	f.within(placementLimit(), "every region has one replica a zone", func() string {
		if what := f.crowded(); what != "" {
			return what
		}
		return f.amiss()
	})
	t.Logf("%d regions", len(f.Regions()))
	before, killed := f.load.ops.Load(), time.Now()
	for _, s := range f.stores[2:4] {
		s.Kill()
		s.dead = true
	}
	require.Eventually(t, func() bool { return f.load.ops.Load() > before+500 }, 2*time.Minute, 10*time.Millisecond,
		"the clients continue without a zone")
	f.within(time.Minute, "every region is led from another zone", func() string {
		for _, r := range f.Regions() {
			if !f.lives(r.Leader.Store) {
				return fmt.Sprintf("region %d is led from store %d", r.ID, r.Leader.Store)
			}
		}
		return ""
	})
	t.Logf("%s after the zone's end", time.Since(killed).Round(100*time.Millisecond))
	rest()
	f.within(placementLimit(), "no zone that lives holds two replicas of a region", f.crowded)
}

// crowded returns a region that does not have one voter in each running zone. Learners, and peers in a failed
// zone, do not count, because the failure may have interrupted a move.
func (f *fleet) crowded() string {
	var living []int
	for i, s := range f.stores {
		if i%2 == 0 && !s.dead {
			living = append(living, f.zone(s.id))
		}
	}
	for _, r := range f.Regions() {
		var zones []int
		for _, p := range r.Peers {
			if f.lives(p.Store) && !p.Learner {
				zones = append(zones, f.zone(p.Store))
			}
		}
		slices.Sort(zones)
		if !slices.Equal(zones, living) {
			return fmt.Sprintf("region %d is in the zones %v of %v", r.ID, zones, living)
		}
	}
	return ""
}

func (f *fleet) zone(id uint64) int {
	return slices.IndexFunc(f.stores, func(s *fleetStore) bool { return s.id == id }) / 2
}
