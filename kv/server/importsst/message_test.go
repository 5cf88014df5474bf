package importsst

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	"github.com/shoal-kv/shoal/kv/ingest"
)

// This package and kvproto's code decode the same from every message.
func FuzzBulkMessage(f *testing.F) {
	for _, m := range []import_sstpb.RawWriteRequest{
		{},
		{
			Context: &kvrpcpb.Context{RegionId: 7},
			Chunk:   &import_sstpb.RawWriteRequest_Meta{Meta: &import_sstpb.SSTMeta{Uuid: []byte("u")}},
		},
		{Chunk: &import_sstpb.RawWriteRequest_Batch{Batch: &import_sstpb.RawWriteBatch{
			Ttl: 3, Ts: 4,
			Pairs: []*import_sstpb.Pair{
				{Key: []byte("k"), Value: []byte("v")}, {Key: []byte("d"), Op: import_sstpb.Pair_Delete}, {},
			},
		}}},
	} {
		b, err := m.Marshal()
		require.NoError(f, err)
		f.Add(b)
	}
	f.Add([]byte("\x12\b000000C$")) // a group whose end has another number than its start
	f.Fuzz(func(t *testing.T, b []byte) {
		var want import_sstpb.RawWriteRequest
		if want.Unmarshal(b) != nil {
			return
		}
		var got ingestMessage
		defer got.free()
		if got.Decode(mem.BufferSlice{mem.SliceBuffer(b)}) != nil || got.meta != nil && got.batch != nil {
			return // a message that no client sends: both fields, or one field in several parts
		}
		ttl, ts, err := got.times()
		if err == nil {
			err = got.rows(func(ingest.Row) error { return nil })
		}
		if err != nil { // kvproto's decoder skips some malformed fields, but never encodes one
			again, _ := want.Marshal()
			require.NotEqual(t, again, b, "%v", err)
			return
		}
		batch := want.GetBatch()
		require.Equal(t, [2]uint64{batch.GetTtl(), batch.GetTs()}, [2]uint64{ttl, ts})
		i := 0
		require.NoError(t, got.rows(func(row ingest.Row) error {
			p := batch.Pairs[i]
			require.Equal(t, string(p.Key)+"\x00"+string(p.Value), string(row.Key)+"\x00"+string(row.Value))
			require.Equal(t, p.Op == import_sstpb.Pair_Delete, row.Delete)
			i++
			return nil
		}))
		require.Len(t, batch.GetPairs(), i)
	})
}
