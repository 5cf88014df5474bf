package datadir_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/proto/feature"
)

// registry is a scheduler that issues IDs.
type registry struct{ cluster, lastID uint64 }

func (r *registry) ClusterID() uint64 { return r.cluster }

func (r *registry) AllocID(context.Context) (uint64, error) {
	r.lastID++
	return r.lastID, nil
}

func empty() datadir.Directory {
	return datadir.Directory{RaftLog: logstore.New(memdb.New()), DataEngine: memdb.New()}
}

// S19: an identity of another cluster or store is refused, and a store that has lost its votes does not
// start.
func TestIdentIsRefused(t *testing.T) {
	ctx := context.Background()
	reg := &registry{cluster: 1}
	a, b := empty(), empty()
	identA, err := a.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.NoError(t, err)
	identB, err := b.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.NoError(t, err)
	require.NotEqual(t, identA.StoreId, identB.StoreId)

	again, err := a.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.NoError(t, err)
	require.Equal(t, identA, again)

	_, err = a.Identity(ctx, &registry{cluster: 2}, kvrpcpb.APIVersion_V1)
	require.ErrorContains(t, err, "belongs to cluster 1, but the scheduler leads cluster 2")
	mixed := datadir.Directory{RaftLog: b.RaftLog, DataEngine: a.DataEngine}
	_, err = mixed.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.ErrorContains(t, err, "two stores' directories were mixed up")
	wiped := datadir.Directory{RaftLog: logstore.New(memdb.New()), DataEngine: a.DataEngine}
	_, err = wiped.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.ErrorContains(t, err, "forgotten its votes")
	require.ErrorContains(t, err, "do not delete it", "it may be the last copy of something")

	// A wiped data engine, and a raft log that still has a region.
	require.NoError(t, a.RaftLog.Write([]logstore.Update{{
		RegionID: 7, State: &raft_serverpb.RaftLocalState{HardState: &eraftpb.HardState{}}, Sync: true,
	}}))
	_, err = datadir.Directory{RaftLog: a.RaftLog, DataEngine: memdb.New()}.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.ErrorContains(t, err, "its data is missing")
	require.ErrorContains(t, err, "do not delete it")
}

// An identity keeps its format of raw values. Another setting is refused with advice, whichever engine still
// has the identity.
func TestLayoutIsKept(t *testing.T) {
	ctx := context.Background()
	reg := &registry{cluster: 1}
	for _, made := range []kvrpcpb.APIVersion{kvrpcpb.APIVersion_V1, kvrpcpb.APIVersion_V1TTL} {
		d := empty()
		ident, err := d.Identity(ctx, reg, made)
		require.NoError(t, err)
		again, err := d.Identity(ctx, reg, made)
		require.NoError(t, err)
		require.Equal(t, ident, again)
		other := kvrpcpb.APIVersion_V1TTL - made
		for _, state := range []engine.Engine{d.DataEngine, memdb.New()} {
			_, err = datadir.Directory{RaftLog: d.RaftLog, DataEngine: state}.Identity(ctx, reg, other)
			var refused *datadir.LayoutError
			require.ErrorAs(t, err, &refused)
			require.ErrorContains(t, err, fmt.Sprintf("set storage.enable-ttl = %t. ", made == kvrpcpb.APIVersion_V1TTL))
		}
	}
}

// S19: a crash between the identity's two writes is repaired. An unknown format of another release is
// refused.
func TestIdentHalfWritten(t *testing.T) {
	ctx := context.Background()
	reg := &registry{cluster: 1}
	d := empty()
	ident, err := d.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.NoError(t, err)
	half := datadir.Directory{RaftLog: d.RaftLog, DataEngine: memdb.New()}
	mended, err := half.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.NoError(t, err)
	require.Equal(t, ident, mended)

	require.NoError(t, d.RaftLog.PutRecord(keys.StoreIdent(), []byte{datadir.FormatVersion + 1}))
	_, err = d.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.ErrorContains(t, err, "another release")
}

// A store's data names the level that it needs. Release 0.1.0 refuses it by its first byte, a later build
// by the level.
func TestDataOfAFinishedUpgradeRefuseAnEarlierBuild(t *testing.T) {
	ctx, d, reg := context.Background(), empty(), &registry{cluster: 1}
	made, err := d.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.NoError(t, err)
	first := func() byte {
		b, err := d.DataEngine.NewSnapshot().Get(engine.Local, keys.StoreIdent())
		require.NoError(t, err)
		return b[0]
	}
	require.EqualValues(t, 1, first(), "until the upgrade is finished the way back is open")

	require.NoError(t, d.RaiseLevel(1))
	require.EqualValues(t, 2, first())
	require.NoError(t, d.RaiseLevel(0), "it is never lowered")
	level, err := d.Level()
	require.NoError(t, err)
	require.EqualValues(t, 1, level)
	again, err := d.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	require.NoError(t, err)
	require.Equal(t, made, again)

	require.NoError(t, d.RaiseLevel(feature.Latest+1))
	_, err = d.Identity(ctx, reg, kvrpcpb.APIVersion_V1)
	var newer *datadir.NewerDataError
	require.ErrorAs(t, err, &newer)
	require.ErrorContains(t, err, "start the newer build on them again")
}
