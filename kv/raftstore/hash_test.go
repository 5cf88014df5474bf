package raftstore

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/consistency"
)

// hashOf hashes an engine as one region.
func hashOf(t require.TestingT, db engine.Engine, parts bool) (uint64, []consistency.Part) {
	r := &metapb.Region{Id: 2, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1}}
	sum, list, err := computeHash(&apply.ComputeHash{Region: r, Snapshot: db.NewSnapshot(), Parts: parts}, nil)
	require.NoError(t, err)
	return sum, list
}

func TestTheHashOfAReplicaThatHasLeftEndsWithoutAWarning(t *testing.T) {
	db := memdb.New()
	put(t, db, engine.Default, "k", string(make([]byte, paceStep)))
	core, warnings := observer.New(zap.WarnLevel)
	s := &Store{Router: newRouter(1, 1, Limits{}), opts: Options{Disk: &Disk{Data: db}, Logger: zap.New(core)}}
	r := &metapb.Region{Id: 2, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1}}
	require.True(t, s.runTask(&apply.ComputeHash{RegionID: r.Id, PeerID: 3, Region: r, Snapshot: db.NewSnapshot()}))
	require.Empty(t, warnings.All())
}

// The parts show where two replicas differ, however many keys they have and whatever the difference is. They
// do not change the hash of the whole region, which other releases compare.
func TestHashesOfParts(t *testing.T) {
	for _, keys := range []int{0, 1, 50, 5000} {
		rng := rand.New(rand.NewPCG(uint64(keys), 1))
		one, two := memdb.New(), memdb.New()
		for i := range keys {
			cf := []engine.CF{engine.Default, engine.Write}[i%2]
			put(t, one, cf, fmt.Sprintf("k%05d", i), fmt.Sprint(rng.Uint32()))
		}
		whole, none := hashOf(t, one, false)
		require.Nil(t, none)
		same, list := hashOf(t, one, true)
		require.Equal(t, whole, same)
		require.LessOrEqual(t, len(list), len(engine.DataCFs)*maxParts)

		rng = rand.New(rand.NewPCG(uint64(keys), 1))
		for i := range keys {
			cf, value := []engine.CF{engine.Default, engine.Write}[i%2], fmt.Sprint(rng.Uint32())
			switch i {
			case keys / 2:
				value += "flipped"
			case keys/2 + 2:
				continue // lost
			}
			put(t, two, cf, fmt.Sprintf("k%05d", i), value)
		}
		_, other := hashOf(t, two, true)
		span := consistency.Between(list, other, nil, nil)
		if keys == 0 {
			require.Zero(t, span.Differing)
			continue
		}
		require.Positive(t, span.Differing)
		require.LessOrEqual(t, string(span.Start), fmt.Sprintf("k%05d", keys/2))
		if keys > 1000 {
			require.LessOrEqual(t, span.Differing, 2)
			require.Greater(t, string(span.End), fmt.Sprintf("k%05d", keys/2+2))
			require.Greater(t, string(span.Start), fmt.Sprintf("k%05d", keys/4))
			require.Less(t, string(span.End), fmt.Sprintf("k%05d", keys*3/4))
		}
	}
}

func put(t *testing.T, db engine.Engine, cf engine.CF, key, value string) {
	b := db.NewBatch()
	b.Put(cf, []byte(key), []byte(value))
	require.NoError(t, b.Commit(false))
}

// BenchmarkHash measures the comparison that runs anyway, and the one in parts, which runs only after a
// difference.
func BenchmarkHash(b *testing.B) {
	db := memdb.New()
	batch := db.NewBatch()
	for i := range 100_000 {
		batch.Put(engine.Default, binary.BigEndian.AppendUint64(nil, uint64(i)), make([]byte, 100))
	}
	require.NoError(b, batch.Commit(false))
	for _, parts := range []bool{false, true} {
		b.Run(fmt.Sprintf("parts=%t", parts), func(b *testing.B) {
			for b.Loop() {
				hashOf(b, db, parts)
			}
		})
	}
}
