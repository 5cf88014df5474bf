package raftstore_test

import (
	"context"
	"testing"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

// registry is a scheduler that can lose its answers.
type registry struct {
	cluster, nextID uint64
	first           *metapb.Region
	loseAnswer      bool
}

func (r *registry) ClusterID() uint64 { return r.cluster }

func (r *registry) AllocID(context.Context) (uint64, error) {
	r.nextID++
	return r.nextID, nil
}
func (r *registry) IsBootstrapped(context.Context) (bool, error) { return r.first != nil, nil }

func (r *registry) Bootstrap(_ context.Context, _ *metapb.Store, first *metapb.Region) error {
	if r.first != nil {
		return errors.New("already bootstrapped")
	}
	r.first = first
	if r.loseAnswer {
		return errors.New("the answer was lost")
	}
	return nil
}

func (r *registry) GetRegionByID(_ context.Context, id uint64) (*metapb.Region, *metapb.Peer, error) {
	if r.first != nil && r.first.Id == id {
		return r.first, nil, nil
	}
	return nil, nil, nil
}

// disk is a store's two engines.
type disk struct{ log, state *memdb.DB }

func newDisk() *disk { return &disk{memdb.New(), memdb.New()} }

func (d *disk) crash(keep func(int) int) { d.log, d.state = d.log.Crash(keep), d.state.Crash(keep) }

func (d *disk) open(t testing.TB) *raftstore.Disk {
	snaps, err := snapfile.New(vfs.NewMemFS().Dir("snap"))
	require.NoError(t, err)
	return &raftstore.Disk{RaftLog: logstore.New(d.log), Data: d.state, Snapshots: snaps}
}

func all(n int) int { return n }

// S20: bootstrap can crash at any step, or lose the scheduler's answer, and be repeated. The result is always
// exactly one region.
func TestBootstrapCrashes(t *testing.T) {
	ctx := context.Background()
	for _, c := range []struct {
		name string
		// crash puts the disk into the state after the crash, and returns whether the cluster's region is this
		// store's.
		crash func(t *testing.T, d *disk, reg *registry) bool
	}{
		{"before anything", func(*testing.T, *disk, *registry) bool { return true }},
		{"after the log's part", func(t *testing.T, d *disk, _ *registry) bool {
			orphan := &metapb.Region{
				Id: 50, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
				Peers: []*metapb.Peer{{Id: 51, StoreId: 1}},
			}
			lost := memdb.New()
			disk := &raftstore.Disk{RaftLog: logstore.New(d.log), Data: lost}
			require.NoError(t, raftstore.WriteFirstRegion(disk, orphan, true))
			return true
		}},
		{"after the preparation", func(t *testing.T, d *disk, reg *registry) bool {
			require.NoError(t, raftstore.WriteFirstRegion(d.open(t), prepared(reg), true))
			return true
		}},
		{"after the scheduler agreed", func(t *testing.T, d *disk, reg *registry) bool {
			first := prepared(reg)
			require.NoError(t, raftstore.WriteFirstRegion(d.open(t), first, true))
			reg.first = first
			return true
		}},
		{"the answer is lost", func(_ *testing.T, _ *disk, reg *registry) bool {
			reg.loseAnswer = true
			return true
		}},
		{"another store was faster", func(t *testing.T, d *disk, reg *registry) bool {
			require.NoError(t, raftstore.WriteFirstRegion(d.open(t), prepared(reg), true))
			reg.first = &metapb.Region{Id: 99, Peers: []*metapb.Peer{{Id: 98, StoreId: 2}}}
			return false
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d, reg := newDisk(), &registry{cluster: 1, nextID: 10}
			ours := c.crash(t, d, reg)
			d.crash(all)
			for range 2 { // the second time it must be a no-op
				require.NoError(t, raftstore.Bootstrap(ctx, d.open(t), &metapb.Store{Id: 1}, reg))
				d.crash(func(int) int { return 0 })
				found, err := d.open(t).Load(1)
				require.NoError(t, err)
				if !ours {
					require.Empty(t, found.Regions)
					continue
				}
				require.Len(t, found.Regions, 1)
				require.Equal(t, reg.first.Id, found.Regions[0].Region.Id)
			}
		})
	}
}

func prepared(reg *registry) *metapb.Region {
	reg.nextID += 2
	return &metapb.Region{
		Id: reg.nextID - 1, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: reg.nextID, StoreId: 1}},
	}
}
