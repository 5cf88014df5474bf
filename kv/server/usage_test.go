package server

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/usage"
)

// Whichever way a request takes through the server, it counts once for its client and its keyspace.
func TestUsage(t *testing.T) {
	g, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	c := &kvrpcpb.Context{ApiVersion: keyspace.V2}
	raw := func(key string) string { return string(keyspace.Prefix(keyspace.Raw, 7)) + key }
	value := string(make([]byte, 1000))
	batch := newBatchClient(t, conn)
	batch.ask(putCmd(c, raw("a"), value), putCmd(c, raw("b"), value))
	batch.ask(getCmd(c, raw("a")), getCmd(c, raw("b")), getCmd(c, raw("none")))
	puts := &kvrpcpb.RawBatchPutRequest{Context: c, Pairs: []*kvrpcpb.KvPair{{Key: []byte(raw("c")), Value: []byte(value)}}}
	batch.ask(&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawBatchPut{RawBatchPut: puts}})
	scan := scanCmd(c, raw(""), 10)
	scan.GetRawScan().EndKey = []byte(raw("z"))
	batch.ask(scan)
	_, err := tikvpb.NewTikvClient(conn).RawGet(t.Context(), &kvrpcpb.RawGetRequest{Context: c, Key: []byte(raw("a"))})
	require.NoError(t, err)

	report := g.server.Usage()
	require.Len(t, report.Clients, 1)
	got := report.Clients[0]
	require.Equal(t, usage.Client{Address: "127.0.0.1", Keyspace: 7}, got.Client)
	require.Equal(t, [2]uint64{5, 3}, [2]uint64{got.Reads, got.Writes})
	require.InDelta(t, 6*len(value), got.ReadBytes, 200)
	require.InDelta(t, 3*len(value), got.WrittenBytes, 200)
	require.Positive(t, got.ReadTime)
	require.Equal(t, "b", string(report.Samples[0].Key), "the last key of the first message")

	txn := string(keyspace.Prefix(keyspace.Txn, 8))
	prewrite := prewriteOf(txn+"k", 10)
	prewrite.Context = c
	require.Nil(t, ask(t.Context(), g.server, prewrite).GetRegionError())
	newBatchClient(t, conn).ask(getOf(c, txn+"k"), getOf(c, txn+"l"))
	for _, c := range g.server.Usage().Clients {
		if c.Keyspace == 8 {
			got = c
		}
	}
	require.Equal(t, uint32(8), got.Keyspace)
	require.Equal(t, uint64(2), got.Reads)
}

func TestReadsAndWritesCountForTheirOwnKeys(t *testing.T) {
	g, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	c, batch := &kvrpcpb.Context{}, newBatchClient(t, conn)
	batch.ask(putCmd(c, "orders/1", "v"), getCmd(c, "catalog/1"))
	batch.ask(getCmd(c, "catalog/1"), putCmd(c, "orders/1", "v"))
	batch.ask(emptyCmd(1, 0)) // the server has counted the earlier messages
	reads, writes := map[string]uint64{}, map[string]uint64{}
	for _, s := range g.server.Usage().Samples {
		reads[string(s.Key)] += s.Reads
		writes[string(s.Key)] += s.Writes
	}
	require.Equal(t, map[string]uint64{"catalog/1": 2, "orders/1": 0}, reads)
	require.Equal(t, map[string]uint64{"catalog/1": 0, "orders/1": 2}, writes)
}
