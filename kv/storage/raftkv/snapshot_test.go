package raftkv

import (
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage/traffic"
)

// A region is split between the keys that are read. So a search for one key is recorded as a sample of that
// key, and a scan as a sample of the range that it has read, not of the range that it was allowed to read.
func TestWhatASampleCovers(t *testing.T) {
	db := memdb.New()
	defer func() { require.NoError(t, db.Close()) }()
	batch := db.NewBatch()
	for i := range 10 {
		batch.Put(engine.Write, fmt.Appendf(nil, "k%d", i), []byte("v"))
	}
	require.NoError(t, batch.Commit(false))
	all := engine.IterOptions{Lower: []byte("k"), Upper: []byte("l")}
	for name, c := range map[string]struct {
		opts engine.IterOptions
		read func(it engine.Iterator)
		want []traffic.Sample
	}{
		"single keys": {engine.IterOptions{}, func(it engine.Iterator) {
			for _, key := range []string{"k3", "k7"} {
				it.SeekGE([]byte(key))
				it.Next()
			}
		}, []traffic.Sample{{Start: []byte("k3")}, {Start: []byte("k7")}}},
		"page": {all, func(it engine.Iterator) {
			it.SeekGE(nil)
			it.Next()
		}, []traffic.Sample{{Start: []byte("k"), End: []byte("k1")}}},
		"page from the end": {all, func(it engine.Iterator) {
			it.SeekLT(nil)
			it.Prev()
		}, []traffic.Sample{{Start: []byte("k8"), End: []byte("l")}}},
		"page up to a limit": {all, func(it engine.Iterator) {
			it.SetLimit([]byte("k1"))
			it.SeekGE(nil)
			it.Next()
		}, []traffic.Sample{{Start: []byte("k"), End: []byte("k1")}}},
		"page from the end down to a limit": {all, func(it engine.Iterator) {
			it.SetLimit([]byte("k9"))
			it.SeekLT(nil)
			it.Prev()
		}, []traffic.Sample{{Start: []byte("k9"), End: []byte("l")}}},
		"page without bounds": {engine.IterOptions{}, func(it engine.Iterator) {
			it.SeekGE(nil)
			it.SeekGE([]byte("k2")) // past many versions of one key
		}, []traffic.Sample{{End: []byte("k2")}}},
		"all": {all, func(it engine.Iterator) {
			for ok := it.SeekGE(nil); ok; ok = it.Next() { // to the end
			}
		}, []traffic.Sample{{Start: []byte("k"), End: []byte("l")}}},
	} {
		t.Run(name, func(t *testing.T) {
			recorder := traffic.NewRecorder(func() uint64 { return 0 }, time.Now) // samples everything
			recorder.TakeLoads()
			s := &snapshot{Snapshot: db.NewSnapshot(), traffic: recorder, region: &metapb.Region{Id: 1}}
			it, err := s.NewIterator(engine.Write, c.opts)
			require.NoError(t, err)
			c.read(it)
			require.NoError(t, it.Close())
			require.NoError(t, s.Close())
			require.Equal(t, c.want, recorder.TakeLoads()[0].Samples)
		})
	}
}
