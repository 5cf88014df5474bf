package rawkv

import (
	"context"
	"fmt"
	"hash/crc64"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
)

// snapshot is a region's snapshot of a memdb, in term 7.
type snapshot struct {
	engine.Snapshot
	region *metapb.Region
}

func (s snapshot) Region() *metapb.Region { return s.region }
func (s snapshot) Term() uint64           { return 7 }

// snapshotOf returns a snapshot of the region [b, y) with pairs of the default column family.
func snapshotOf(t testing.TB, pairs ...string) storage.Snapshot {
	db := memdb.New()
	batch := db.NewBatch()
	for i := 0; i < len(pairs); i += 2 {
		batch.Put(engine.Default, []byte(pairs[i]), []byte(pairs[i+1]))
	}
	require.NoError(t, batch.Commit(false))
	snap := db.NewSnapshot()
	t.Cleanup(func() {
		_ = snap.Close()
		_ = db.Close()
	})
	return snapshot{snap, &metapb.Region{Id: 3, StartKey: []byte("b"), EndKey: []byte("y")}}
}

var (
	plain   = &request.Rules{Limits: request.Limits{MaxKeySize: 4, MaxEntrySize: 20, MaxScanRows: 5, MaxResponseSize: 300}}
	withTTL = &request.Rules{Limits: request.Limits{}.WithDefaults(), TTL: true}
)

// at returns a second as a time.
func at(second int64) time.Time { return time.Unix(second, 999_999_999) }

// until returns the stored form of a value that expires at a second.
func until(second uint64, value string) string {
	return string(keys.AppendRawValue(nil, []byte(value), second))
}

func b(s string) []byte { return []byte(s) }

func newTask(r *request.Rules, req request.Request, now time.Time) *request.Task {
	t := new(request.Task)
	t.Reset(r, Command(r, req, now), req.GetContext())
	return t
}

func modify(op storage.Op, key, value string) []storage.Modify {
	m := storage.Modify{Op: op, Key: b(key)}
	if op != storage.Delete {
		m.Value = b(value)
	}
	return []storage.Modify{m}
}

func pair(key, value string) *kvrpcpb.KvPair { return &kvrpcpb.KvPair{Key: b(key), Value: b(value)} }

// Each command reads only its snapshot, and returns its response and its writes.
func TestCommands(t *testing.T) {
	snap := snapshotOf(t, "a", "theirs", "c", "1", "d", "", "e", "3", "z", "theirs")
	aged := snapshotOf(t, "c", until(0, "1"), "d", until(110, "2"), "e", until(100, "3"))
	for _, tc := range []struct {
		req   request.Request
		rules *request.Rules
		want  request.Response
		write []storage.Modify
	}{
		{&kvrpcpb.RawGetRequest{Key: b("c")}, plain, &kvrpcpb.RawGetResponse{Value: b("1")}, nil},
		{&kvrpcpb.RawGetRequest{Key: b("d")}, plain, &kvrpcpb.RawGetResponse{Value: b("")}, nil},
		{&kvrpcpb.RawGetRequest{Key: b("x")}, plain, &kvrpcpb.RawGetResponse{NotFound: true}, nil},
		{&kvrpcpb.RawGetRequest{Key: b("c"), Cf: "lock"}, plain, &kvrpcpb.RawGetResponse{NotFound: true}, nil},
		{&kvrpcpb.RawGetRequest{Key: b("d")}, withTTL, &kvrpcpb.RawGetResponse{Value: b("2")}, nil},
		{&kvrpcpb.RawGetRequest{Key: b("e")}, withTTL, &kvrpcpb.RawGetResponse{NotFound: true}, nil},
		{
			&kvrpcpb.RawBatchGetRequest{Keys: [][]byte{b("e"), b("x"), b("c")}}, plain,
			&kvrpcpb.RawBatchGetResponse{Pairs: []*kvrpcpb.KvPair{pair("e", "3"), pair("c", "1")}}, nil,
		},
		{&kvrpcpb.RawGetKeyTTLRequest{Key: b("c")}, withTTL, &kvrpcpb.RawGetKeyTTLResponse{}, nil},
		{&kvrpcpb.RawGetKeyTTLRequest{Key: b("d")}, withTTL, &kvrpcpb.RawGetKeyTTLResponse{Ttl: 10}, nil},
		{&kvrpcpb.RawGetKeyTTLRequest{Key: b("e")}, withTTL, &kvrpcpb.RawGetKeyTTLResponse{NotFound: true}, nil},
		{
			&kvrpcpb.RawScanRequest{StartKey: b("b"), Limit: 5}, plain,
			&kvrpcpb.RawScanResponse{Kvs: []*kvrpcpb.KvPair{pair("c", "1"), pair("d", ""), pair("e", "3")}}, nil,
		},
		{
			&kvrpcpb.RawScanRequest{StartKey: b("e"), Reverse: true, Limit: 1}, plain,
			&kvrpcpb.RawScanResponse{Kvs: []*kvrpcpb.KvPair{pair("d", "")}}, nil,
		},
		{
			&kvrpcpb.RawScanRequest{StartKey: b("b"), Limit: 5}, withTTL,
			&kvrpcpb.RawScanResponse{Kvs: []*kvrpcpb.KvPair{pair("c", "1"), pair("d", "2")}}, nil,
		},
		{
			&kvrpcpb.RawBatchScanRequest{Ranges: []*kvrpcpb.KeyRange{{StartKey: b("b")}, {StartKey: b("d")}}, EachLimit: 1},
			plain, &kvrpcpb.RawBatchScanResponse{Kvs: []*kvrpcpb.KvPair{pair("c", "1"), pair("d", "")}}, nil,
		},
		{
			&kvrpcpb.RawChecksumRequest{Ranges: []*kvrpcpb.KeyRange{{StartKey: b("b"), EndKey: b("d")}}}, plain,
			&kvrpcpb.RawChecksumResponse{
				Checksum: crc64.Checksum(b("c1"), crc64.MakeTable(crc64.ECMA)), TotalKvs: 1, TotalBytes: 2,
			}, nil,
		},
		{&kvrpcpb.RawPutRequest{Key: b("c"), Value: b("2")}, plain, &kvrpcpb.RawPutResponse{}, modify(storage.Put, "c", "2")},
		{
			&kvrpcpb.RawPutRequest{Key: b("c"), Value: b("2"), Ttl: 9}, withTTL, &kvrpcpb.RawPutResponse{},
			modify(storage.Put, "c", until(109, "2")),
		},
		{
			&kvrpcpb.RawBatchPutRequest{Pairs: []*kvrpcpb.KvPair{pair("c", "2")}, Ttls: []uint64{9}}, withTTL,
			&kvrpcpb.RawBatchPutResponse{}, modify(storage.Put, "c", until(109, "2")),
		},
		{&kvrpcpb.RawDeleteRequest{Key: b("c")}, plain, &kvrpcpb.RawDeleteResponse{}, modify(storage.Delete, "c", "")},
		{
			&kvrpcpb.RawBatchDeleteRequest{Keys: [][]byte{b("c")}}, plain, &kvrpcpb.RawBatchDeleteResponse{},
			modify(storage.Delete, "c", ""),
		},
		{
			&kvrpcpb.RawDeleteRangeRequest{StartKey: b("c"), EndKey: b("e")}, plain, &kvrpcpb.RawDeleteRangeResponse{},
			modify(storage.DeleteRange, "c", "e"),
		},
		{&kvrpcpb.RawDeleteRangeRequest{StartKey: b("c"), EndKey: b("c")}, plain, &kvrpcpb.RawDeleteRangeResponse{}, nil},
		{
			&kvrpcpb.RawCASRequest{Key: b("c"), PreviousValue: b("1"), Value: b("2")}, plain,
			&kvrpcpb.RawCASResponse{Succeed: true, PreviousValue: b("1")}, modify(storage.Put, "c", "2"),
		},
		{
			&kvrpcpb.RawCASRequest{Key: b("c"), PreviousValue: b("0"), Value: b("2")}, plain,
			&kvrpcpb.RawCASResponse{PreviousValue: b("1")}, nil,
		},
		{
			&kvrpcpb.RawCASRequest{Key: b("c"), PreviousValue: b("1"), Delete: true}, plain,
			&kvrpcpb.RawCASResponse{Succeed: true, PreviousValue: b("1")}, modify(storage.Delete, "c", ""),
		},
		{
			&kvrpcpb.RawCASRequest{Key: b("e"), PreviousNotExist: true, Value: b("2"), Ttl: 9}, withTTL,
			&kvrpcpb.RawCASResponse{Succeed: true, PreviousNotExist: true}, modify(storage.Put, "e", until(109, "2")),
		},
	} {
		t.Run(fmt.Sprintf("%T %v", tc.req, tc.req), func(t *testing.T) {
			from := snap
			if tc.rules.TTL {
				from = aged
			}
			got, err := Command(tc.rules, tc.req, at(100)).Execute(context.Background(), from, at(100))
			require.NoError(t, err)
			require.Equal(t, tc.want, got.Response)
			require.Equal(t, tc.write, got.Writes)
		})
	}
}

// A request that breaks a rule is rejected with the rule's name, and the client gets the text where it reads
// it.
func TestRefusals(t *testing.T) {
	value := strings.Repeat("v", 100)
	snap := snapshotOf(t, "c", value, "d", value, "e", value)
	large := make([]byte, 20)
	for _, tc := range []struct {
		req  request.Request
		want string
	}{
		{&kvrpcpb.RawGetRequest{Key: b("a")}, `not in region`},
		{&kvrpcpb.RawGetRequest{Cf: "raft"}, `unknown column family "raft"`},
		{&kvrpcpb.RawGetKeyTTLRequest{Key: b("c")}, "storage.enable-ttl"},
		{&kvrpcpb.RawBatchGetRequest{Keys: [][]byte{b("c"), b("d"), b("e")}}, "max response size exceeded, size: 303"},
		{&kvrpcpb.RawScanRequest{StartKey: b("b"), Limit: 5}, "ask for fewer than 5 rows"},
		{&kvrpcpb.RawScanRequest{StartKey: b("a"), Limit: 5}, "not in region"},
		{&kvrpcpb.RawChecksumRequest{Algorithm: 7}, "unknown checksum algorithm 7"},
		{&kvrpcpb.RawPutRequest{Key: b("c"), Value: large}, "max entry size exceeded, size: 24"},
		{&kvrpcpb.RawPutRequest{Key: b("c"), Ttl: 1}, "ttl is not enabled"},
		{&kvrpcpb.RawBatchPutRequest{Pairs: []*kvrpcpb.KvPair{{Key: b("c")}}, Ttls: []uint64{0, 0}}, "2 ttls, 1 pairs"},
		{&kvrpcpb.RawDeleteRangeRequest{StartKey: b("d"), EndKey: b("c")}, "start key"},
		{&kvrpcpb.RawCASRequest{Key: b("z")}, "not in region"},
	} {
		c := Command(plain, tc.req, at(0))
		needs, err := c.Needs()
		require.True(t, needs.Snapshot || err != nil, "a blind write is refused at once: %v", tc.req)
		if err == nil {
			_, err = c.Execute(context.Background(), snap, at(0))
		}
		require.ErrorContains(t, err, tc.want, "%T %v", tc.req, tc.req)
		resp := c.Fail(request.NewFailure(err, 3))
		text := ""
		if r, ok := resp.(interface{ GetError() string }); ok {
			text = r.GetError()
		}
		require.Contains(t, text+resp.GetRegionError().GetMessage(), tc.want, "%T", resp)
	}
	require.Nil(t, Command(plain, &kvrpcpb.GCRequest{}, at(0)))
}

// A scan that finds only expired keys still checks its deadline.
func TestScanOfExpiredKeysEnds(t *testing.T) {
	var pairs []string
	for i := range 2 * request.DeadlineStride {
		pairs = append(pairs, fmt.Sprintf("c%04d", i), until(5, ""))
	}
	snap, req := snapshotOf(t, pairs...), &kvrpcpb.RawScanRequest{StartKey: b("b"), Limit: 1}
	gone, cancel := context.WithCancel(context.Background())
	cancel()
	_, err := Command(withTTL, req, at(9)).Execute(gone, snap, at(9))
	require.ErrorIs(t, err, context.Canceled)
	got, err := Command(withTTL, req, at(9)).Execute(context.Background(), snap, at(9))
	require.NoError(t, err)
	require.Empty(t, got.Response.(*kvrpcpb.RawScanResponse).Kvs)
}

// Only commands that must be atomic with others have latches, and only those that read have a snapshot.
func TestNeeds(t *testing.T) {
	keys := [][]byte{b("c"), b("d")}
	pairs := []*kvrpcpb.KvPair{{Key: keys[0]}, {Key: keys[1]}}
	for _, tc := range []struct {
		req  request.Request
		want request.Needs
	}{
		{&kvrpcpb.RawPutRequest{Key: b("c")}, request.Needs{Short: true}},
		{&kvrpcpb.RawPutRequest{Key: b("c"), ForCas: true}, request.Needs{Latches: keys[:1]}},
		{&kvrpcpb.RawDeleteRequest{Key: b("c"), ForCas: true}, request.Needs{Latches: keys[:1]}},
		{&kvrpcpb.RawBatchPutRequest{Pairs: pairs}, request.Needs{}},
		{&kvrpcpb.RawBatchPutRequest{Pairs: pairs, ForCas: true}, request.Needs{Latches: keys}},
		{&kvrpcpb.RawBatchDeleteRequest{Keys: keys, ForCas: true}, request.Needs{Latches: keys}},
		{&kvrpcpb.RawDeleteRangeRequest{StartKey: b("c")}, request.Needs{Latches: keys[:1], DeletesRange: true}},
		{&kvrpcpb.RawGetRequest{Key: b("c")}, request.Needs{Snapshot: true, Short: true}},
		{&kvrpcpb.RawCASRequest{Key: b("c")}, request.Needs{Latches: keys[:1], Swaps: true, Snapshot: true, Once: true}},
	} {
		got, err := Command(plain, tc.req, at(0)).Needs()
		require.NoError(t, err)
		got.Uses = request.Uses{} // TestWhatRequestsName in kv/commands checks them
		require.Equal(t, tc.want, got, "%T %v", tc.req, tc.req)
		task := newTask(plain, tc.req, at(0))
		require.Equal(t, len(tc.want.Latches) > 0, task.Latched())
		require.Equal(t, !task.Latched() && !tc.want.Snapshot, task.Blind())
	}
}

// The server's path for point writes uses Put, which allocates nothing without TTL mode.
func TestPutAllocatesNothing(t *testing.T) {
	key, value := b("c"), b("value")
	require.Zero(t, testing.AllocsPerRun(100, func() {
		if _, err := Put(RulesFor(plain, nil), "default", key, value, 0, time.Time{}); err != nil {
			t.Error(err)
		}
	}))
}
