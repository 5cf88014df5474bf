package apply

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
)

// recordingBatch records the keys of puts and deletions.
type recordingBatch struct {
	engine.Batch
	keys [][]byte
}

func (b *recordingBatch) Put(cf engine.CF, key, value []byte) {
	b.keys = append(b.keys, append([]byte{byte(cf)}, key...))
	b.Batch.Put(cf, key, value)
}

func (b *recordingBatch) Delete(cf engine.CF, key []byte) {
	b.keys = append(b.keys, append([]byte{byte(cf)}, key...))
	b.Batch.Delete(cf, key)
}

// A sorted batch has the same effect as the writes in their original order. It writes each key once, in
// order.
func TestSortedBatchAgainstPlainOne(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for round := range 300 {
		plain, sorted := memdb.New(), memdb.New()
		want, got := plain.NewBatch(), &recordingBatch{Batch: sorted.NewBatch()}
		b := &sortedBatch{Batch: got}
		ranges := 0
		for i := range 40 {
			cf, key, value := engine.DataCFs[rng.IntN(3)], randomKey(rng), []byte{byte(i)}
			switch what := rng.IntN(40); {
			case what == 0 && round%2 == 0:
				ranges++
				end := randomKey(rng)
				b.DeleteRange(cf, key, end)
				want.DeleteRange(cf, key, end)
			case what < 8:
				b.Delete(cf, key)
				want.Delete(cf, key)
			default:
				b.Put(cf, key, value)
				want.Put(cf, key, value)
			}
			require.NotZero(t, b.Size())
		}
		b.finish()
		if ranges == 0 {
			require.True(t, slices.IsSortedFunc(got.keys, bytes.Compare))
			require.Len(t, slices.CompactFunc(got.keys, bytes.Equal), len(got.keys))
		}
		require.NoError(t, want.Commit(false))
		require.NoError(t, got.Commit(false))
		require.Equal(t, content(t, plain), content(t, sorted))
	}
}

// randomKey returns one of few keys, which share prefixes and contain zeros.
func randomKey(rng *rand.Rand) []byte {
	key := []byte("key")
	for range rng.IntN(12) {
		key = append(key, byte(rng.IntN(2)))
	}
	return key[rng.IntN(2)*rng.IntN(2)*rng.IntN(4):]
}

func content(t *testing.T, db *memdb.DB) (all []string) {
	snap := db.NewSnapshot()
	defer func() { _ = snap.Close() }()
	for _, cf := range engine.DataCFs {
		it, err := snap.NewIterator(cf, engine.IterOptions{})
		require.NoError(t, err)
		for ok := it.SeekGE(nil); ok; ok = it.Next() {
			all = append(all, cf.String()+string(it.Key())+"="+string(it.Value()))
		}
		require.NoError(t, it.Close())
	}
	return all
}

// A replica that catches up must not put thousands of deleted ranges into one memtable.
func TestABatchHasFewDeletedRanges(t *testing.T) {
	b := newGapBench(t)
	a := b.m.appliers[1]
	part := entry.Part{
		Kind: entry.Write, Epoch: entry.EpochOf(a.region.RegionEpoch),
		Body: entry.AppendOp(nil, entry.DeleteRange, engine.Default, []byte("a"), []byte("b")),
	}
	work := Work{RegionID: 1, PeerID: a.peerID}
	for i := range uint64(1000) {
		work.Entries = append(work.Entries, eraftpb.Entry{Index: a.applied.Index + 1 + i, Term: 6, Data: entry.Encode(part)})
	}
	before, batch := a.applied.Index, b.db.NewBatch()
	b.m.Handle([]Work{work}, batch)
	require.NoError(t, batch.Close())
	require.EqualValues(t, maxBatch/rangeWeight, a.applied.Index-before)
}

// Keys with equal heads must be compared as a whole, which is slower.
func TestAnAppliedIndexDoesNotMakeTheHeadsOfOtherKeysEqual(t *testing.T) {
	var b sortedBatch
	b.Put(engine.Write, []byte("accounts/1"), nil)
	b.Put(engine.Write, []byte("accounts/2"), nil)
	b.Put(engine.Local, keys.ApplyState(1), nil)
	b.sort()
	require.Len(t, slices.CompactFunc(b.places, func(x, y place) bool { return x.head == y.head }), 3)
}
