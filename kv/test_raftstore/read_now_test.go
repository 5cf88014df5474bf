package test_raftstore

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/raftkv"
)

// snapping is an engine that calls taken after each snapshot.
type snapping struct {
	engine.Engine
	taken func()
}

func (s *snapping) NewSnapshot() engine.Snapshot {
	defer s.taken()
	return s.Engine.NewSnapshot()
}

// Reads of many regions share a snapshot of the engine. After the snapshot was taken, each region is checked
// separately. A region that was split in the meantime is not read, because another store may already write to
// a part of it (S14: no lease while a range changes). No region is read when its lease has ended (R11).
func TestReadsOfManyRegionsShareASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config.NewTestConfig()
		cfg.Raftstore.HibernateRegions = false // these reads do not wake a region
		c := newCluster(t, 1, cfg)
		c.Start()
		defer c.Shutdown()
		for _, k := range []string{"a", "m", "z"} {
			c.MustPut([]byte(k), []byte("value "+k))
		}
		c.split("h", "t")
		n, snapshots := c.node(1), 0
		taken, now := func() {}, machine.Instant(1) // at this time, every lease is still valid
		s := raftkv.New(n.store.Router, &snapping{n.disk.Data, func() { snapshots++; taken() }}, 1, 1<<20,
			func() machine.Instant { return now })
		// at waits for the region with this range: a split is answered before the store shows its regions.
		at := func(start, end string) (target storage.Target) {
			c.Eventually(func() bool {
				r := c.GetRegion([]byte(start))
				target = storage.Target{RegionID: r.Id, Epoch: r.RegionEpoch}
				return string(r.StartKey) == start && string(r.EndKey) == end
			}, "a region from %q to %q", start, end)
			return target
		}
		read := func(targets []storage.Target) (values [3]string) {
			before := snapshots
			snaps, end := s.ReadNow(targets)
			defer end()
			require.LessOrEqual(t, snapshots, before+1)
			for i, snap := range snaps {
				if snap == nil {
					continue
				}
				require.Equal(t, targets[i].RegionID, snap.Region().Id)
				value, err := snap.Get(engine.Default, []byte([]string{"a", "m", "z"}[i]))
				require.NoError(t, err)
				require.NoError(t, snap.Close(), "others still use it")
				values[i] = string(value)
			}
			return values
		}
		// shows waits until the values can be read: a store that hangs for a moment loses its leases.
		shows := func(values [3]string, targets ...storage.Target) {
			c.Eventually(func() bool { return read(targets) == values }, "%q", values)
		}
		all := []storage.Target{at("", "h"), at("h", "t"), at("t", "")}
		shows([3]string{"value a", "value m", "value z"}, all...)

		shows([3]string{"value a", "", "value z"}, all[0], storage.Target{RegionID: 999}, all[2])

		// while returns what a read shows if event happens right after its snapshot.
		while := func(event func()) (values [3]string) {
			happened := false
			taken = func() { taken, happened = func() {}, true; event() }
			c.Eventually(func() bool { values = read(all); return happened }, "a region with a lease")
			return values
		}
		require.Empty(t, while(func() { c.split("p") })[1])
		shows([3]string{"value a", "", "value z"}, all...)

		all[1] = at("h", "p")
		shows([3]string{"value a", "value m", "value z"}, all...)
		require.Equal(t, [3]string{}, while(func() { now = 1 << 62 }))
	})
}
