package server

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

const rustAgent, javaAgent = "tonic/0.10.2", "grpc-java-netty/1.48.0"

// dialAs returns another connection to the same server, from a client with a user agent.
func dialAs(t *testing.T, agent string, to *grpc.ClientConn) *grpc.ClientConn {
	conn, err := grpc.NewClient(to.Target(), grpc.WithUserAgent(agent),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	return conn
}

// changedTo returns a storage whose region has been replaced by others.
func changedTo(t *testing.T, current ...*metapb.Region) storage.Storage {
	return &hooked{
		Storage: newStandalone(t, memdb.New()),
		read: func(_ context.Context, _ storage.Target, done func(storage.Snapshot, error)) {
			done(nil, &region.EpochNotMatchError{Current: current})
		},
	}
}

func TestRefusedRawScanReachesPython(t *testing.T) {
	_, conn := startServer(t, changedTo(t), Dependencies{Serves: holding(new(registration.RawData))})
	python := tikvpb.NewTikvClient(dialAs(t, rustAgent, conn))
	invalid := &kvrpcpb.RawScanRequest{Context: &kvrpcpb.Context{ApiVersion: keyspace.V2}}
	_, err := python.RawScan(t.Context(), invalid)
	require.ErrorContains(t, err, "Api version")

	resp, err := python.RawScan(t.Context(), &kvrpcpb.RawScanRequest{Limit: 1})
	require.NoError(t, err, "Rust repeats a scan only after a region error")
	require.NotNil(t, resp.RegionError.GetEpochNotMatch())

	resp, err = tikvpb.NewTikvClient(conn).RawScan(t.Context(), invalid)
	require.NoError(t, err, "client-go would repeat the scan after a status")
	require.Contains(t, resp.RegionError.GetMessage(), "Api version")
}

func TestJavaFindsTheLeaderInAClusterOfTransactions(t *testing.T) {
	const led, followed, electing = 1, 2, 3
	leaders := map[uint64]*metapb.Peer{led: {StoreId: 1}, followed: {StoreId: 2}}
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{
		StoreID: 1, Serves: holding(new(registration.TxnData)), Leader: func(id uint64) *metapb.Peer { return leaders[id] },
	})
	java := dialAs(t, javaAgent, conn)
	get := func(from *grpc.ClientConn, id uint64) *kvrpcpb.RawGetResponse {
		resp, err := tikvpb.NewTikvClient(from).RawGet(t.Context(),
			&kvrpcpb.RawGetRequest{Context: &kvrpcpb.Context{RegionId: id}})
		require.NoError(t, err)
		return resp
	}
	require.Equal(t, leaders[followed], get(java, followed).RegionError.GetNotLeader().GetLeader())
	require.NotNil(t, get(java, electing).RegionError.GetNotLeader())
	require.Contains(t, get(java, led).Error, "one kind of data")
	require.Contains(t, get(conn, followed).Error, "one kind of data")
}

// Rust sets no keyspace in the Context. After an empty list of regions, it uses up its attempts without a
// pause.
func TestRustLearnsTheRegionsOfItsKeyspace(t *testing.T) {
	start, end := keyspace.Range(keyspace.Txn, 7)
	own := &metapb.Region{Id: 1, StartKey: start, EndKey: end}
	s := NewServer(changedTo(t, own, &metapb.Region{Id: 2, StartKey: end}), Dependencies{})
	resp, err := s.KvGet(t.Context(), &kvrpcpb.GetRequest{
		Context: &kvrpcpb.Context{ApiVersion: keyspace.V2}, Key: keyspace.Prefix(keyspace.Txn, 7), Version: 1,
	})
	require.NoError(t, err)
	require.Equal(t, []*metapb.Region{own}, resp.RegionError.GetEpochNotMatch().GetCurrentRegions())
}

func TestScanOfAKeyspaceWithoutAnEnd(t *testing.T) {
	resp, err := NewServer(newStandalone(t, memdb.New()), Dependencies{}).KvScan(t.Context(), &kvrpcpb.ScanRequest{
		Context: &kvrpcpb.Context{ApiVersion: keyspace.V2}, StartKey: []byte(txnPrefix), Version: 1, Limit: 1,
	})
	require.NoError(t, err)
	require.Len(t, resp.Pairs, 1, "the other clients look for errors only in the pairs")
	require.Regexp(t, "^Key mode mismatched.*has no end key", resp.Pairs[0].Error.GetAbort())
}

// oneRowLoader describes the last row that it has received as a table.
type oneRowLoader struct {
	storage.Loader
	table storage.Table
}

func (l *oneRowLoader) WriteTables(storage.Target, []byte) (storage.TableWriter, error) {
	return l, nil
}
func (l *oneRowLoader) Finish() ([]storage.Table, error) { return []storage.Table{l.table}, nil }
func (l *oneRowLoader) Discard()                         {}

func (l *oneRowLoader) Add(m storage.Modify) error {
	l.table = storage.Table{CF: m.CF, First: m.Key}
	return nil
}

// Java sends no Context with its rows, and reads no error in the answer.
func TestIngestOfJava(t *testing.T) {
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{Loader: &oneRowLoader{}})
	java, key := dialAs(t, javaAgent, conn), []byte(rawPrefix+"k")
	write := func(from *grpc.ClientConn, version keyspace.Layout, ttl uint64) (*import_sstpb.RawWriteResponse, error) {
		stream, err := import_sstpb.NewImportSSTClient(from).RawWrite(t.Context())
		require.NoError(t, err)
		require.NoError(t, stream.Send(&import_sstpb.RawWriteRequest{Chunk: &import_sstpb.RawWriteRequest_Meta{
			Meta: &import_sstpb.SSTMeta{Uuid: []byte("id"), ApiVersion: version},
		}}))
		require.NoError(t, stream.Send(&import_sstpb.RawWriteRequest{Chunk: &import_sstpb.RawWriteRequest_Batch{
			Batch: &import_sstpb.RawWriteBatch{Ttl: ttl, Pairs: []*import_sstpb.Pair{{Key: key}}},
		}}))
		return stream.CloseAndRecv()
	}
	resp, err := write(java, keyspace.V2, 0)
	require.NoError(t, err)
	require.Equal(t, keys.EncodeBytes(nil, key), resp.Metas[0].Range.Start)

	_, err = write(java, keyspace.V1, 600)
	require.ErrorContains(t, err, "ttl is not enabled")
	resp, err = write(conn, keyspace.V1, 600)
	require.NoError(t, err)
	require.Contains(t, resp.Error.GetMessage(), "ttl is not enabled")
}
