package txn

import (
	"context"
	"fmt"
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

func b(s string) []byte { return []byte(s) }

func pair(key, value string) *kvrpcpb.KvPair { return &kvrpcpb.KvPair{Key: b(key), Value: b(value)} }

// plain are rules with small limits.
var plain = &request.Rules{Limits: request.Limits{
	MaxKeySize: 4, MaxEntrySize: 20, MaxScanRows: 5, MaxResponseSize: 300,
}}

func newTask(r *request.Rules, req request.Request) *request.Task {
	t := new(request.Task)
	t.Reset(r, Command(r, req), req.GetContext())
	return t
}

// kvData performs commands on a memdb, and applies their writes.
type kvData struct {
	t      require.TestingT
	db     engine.Engine
	region *metapb.Region
	rules  *request.Rules
}

func newKVData(t require.TestingT) *kvData {
	r := &metapb.Region{
		Id: 3, StartKey: keys.EncodeBytes(nil, b("b")), EndKey: keys.EncodeBytes(nil, b("y")), RegionEpoch: &metapb.RegionEpoch{},
	}
	return &kvData{t, memdb.New(), r, &request.Rules{Limits: request.Limits{}.WithDefaults()}}
}

// try performs a request with all its commands. If one fails, it returns the response of Fail.
func (d *kvData) try(ctx context.Context, req request.Request) request.Response {
	first := Command(d.rules, req)
	require.NotNil(d.t, first, "%T", req)
	for next := first; ; {
		result, err := d.execute(ctx, next)
		if err != nil {
			return first.Fail(request.NewFailure(err, 3))
		}
		d.apply(result.Writes)
		if next = result.Next; next == nil {
			return result.Response
		}
	}
}

func (d *kvData) execute(ctx context.Context, c request.Command) (request.Result, error) {
	if _, err := c.Needs(); err != nil {
		return request.Result{}, err
	}
	snap := d.db.NewSnapshot()
	defer func() { require.NoError(d.t, snap.Close()) }()
	return c.Execute(ctx, snapshot{snap, d.region}, time.Time{})
}

func (d *kvData) apply(writes []storage.Modify) {
	batch := d.db.NewBatch()
	for _, m := range writes {
		switch m.Op {
		case storage.Put:
			batch.Put(m.CF, m.Key, m.Value)
		case storage.Delete:
			batch.Delete(m.CF, m.Key)
		case storage.DeleteRange:
			batch.DeleteRange(m.CF, m.Key, m.Value)
		}
	}
	require.NoError(d.t, batch.Commit(false))
}

func (d *kvData) do(reqs ...request.Request) (last request.Response) {
	for _, req := range reqs {
		last = d.try(context.Background(), req)
	}
	return last
}

// state returns all locks and records. A lock is shown with its kind and transaction, P10. A record is shown
// with its kind, transaction and commit timestamp, P10@12; ! marks a protected rollback, and * a rollback
// that is part of another transaction's commit record.
func (d *kvData) state() string {
	var all []string
	snap := d.db.NewSnapshot()
	defer func() { require.NoError(d.t, snap.Close()) }()
	for _, cf := range []engine.CF{engine.Lock, engine.Write} {
		it, err := snap.NewIterator(cf, engine.IterOptions{})
		require.NoError(d.t, err)
		for ok := it.SeekGE(nil); ok; ok = it.Next() {
			all = append(all, d.show(cf, it.Key(), it.Value()))
		}
		require.NoError(d.t, it.Close())
	}
	return strings.Join(all, " ")
}

func (d *kvData) show(cf engine.CF, key, value []byte) string {
	if cf == engine.Lock {
		user, err := keys.DecodeKey(key)
		require.NoError(d.t, err)
		l, err := keys.DecodeLock(value)
		require.NoError(d.t, err)
		return fmt.Sprintf("%s:%c%d", user, l.Kind, l.StartTS)
	}
	encoded, ts, err := keys.SplitVersion(key)
	require.NoError(d.t, err)
	user, err := keys.DecodeKey(encoded)
	require.NoError(d.t, err)
	w, err := keys.DecodeWrite(value)
	require.NoError(d.t, err)
	flags := ""
	if w.Protected {
		flags += "!"
	}
	if w.OverlappedRollback {
		flags += "*"
	}
	if w.Kind == keys.KindRollback {
		return fmt.Sprintf("%s:R%d%s", user, ts, flags)
	}
	return fmt.Sprintf("%s:%c%d@%d%s", user, w.Kind, w.StartTS, ts, flags)
}

// put is a mutation that writes a value. An empty value deletes the key.
func put(key, value string) *kvrpcpb.Mutation {
	if value == "" {
		return &kvrpcpb.Mutation{Op: kvrpcpb.Op_Del, Key: b(key)}
	}
	return &kvrpcpb.Mutation{Key: b(key), Value: b(value)}
}

// prewriteOf returns the request of a transaction whose primary key is p.
func prewriteOf(start uint64, mutations ...*kvrpcpb.Mutation) *kvrpcpb.PrewriteRequest {
	return &kvrpcpb.PrewriteRequest{StartVersion: start, PrimaryLock: b("p"), LockTtl: 100, Mutations: mutations}
}

func commitOf(start, commit uint64, users ...string) *kvrpcpb.CommitRequest {
	req := &kvrpcpb.CommitRequest{StartVersion: start, CommitVersion: commit}
	for _, key := range users {
		req.Keys = append(req.Keys, b(key))
	}
	return req
}

// write performs a whole transaction on one key.
func write(start, commit uint64, key, value string) []request.Request {
	return []request.Request{prewriteOf(start, put(key, value)), commitOf(start, commit, key)}
}

// plan flattens a list of requests and of such lists.
func plan(parts ...any) (reqs []request.Request) {
	for _, part := range parts {
		switch p := part.(type) {
		case request.Request:
			reqs = append(reqs, p)
		case []request.Request:
			reqs = append(reqs, p...)
		}
	}
	return reqs
}

// kvLock is a lock that a test stores directly.
type kvLock struct {
	key string
	keys.Lock
}

// pessimistic returns a lock of a pessimistic transaction whose primary key is p.
func pessimistic(key string, start, forUpdate uint64) kvLock {
	return kvLock{key, keys.Lock{
		Kind: keys.KindPessimistic, Primary: b("p"), StartTS: start, ForUpdateTS: forUpdate, TTL: 100,
	}}
}

// given performs requests, lists of them, and stores locks.
func (d *kvData) given(steps ...any) {
	for _, step := range steps {
		switch s := step.(type) {
		case request.Request:
			d.do(s)
		case []request.Request:
			d.do(s...)
		case kvLock:
			d.apply([]storage.Modify{{CF: engine.Lock, Key: keys.EncodeBytes(nil, b(s.key)), Value: s.AppendTo(nil)}})
		default:
			require.Fail(d.t, "unknown step", "%T", step)
		}
	}
}

// kvCase is a row in the decision table of a command.
type kvCase struct {
	name  string
	given []any
	req   request.Request
	want  request.Response
	// state is the stored data afterwards: unchanged if it is empty, and no data if it is a space.
	state string
}

func runCases(t *testing.T, cases []kvCase) {
	t.Helper()
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			d := newKVData(t)
			d.given(c.given...)
			want := c.state
			if want == "" {
				want = d.state()
			}
			require.Equal(t, c.want, d.do(c.req))
			require.Equal(t, strings.TrimSpace(want), d.state())
		})
	}
}

func TestTwoPhases(t *testing.T) {
	d := newKVData(t)
	require.Equal(t, &kvrpcpb.PrewriteResponse{}, d.do(prewriteOf(10, put("c", "1"), put("p", "2"))))
	require.Equal(t, "c:P10 p:P10", d.state())
	require.Equal(t, &kvrpcpb.CommitResponse{CommitVersion: 12}, d.do(commitOf(10, 12, "p", "c")))
	require.Equal(t, "c:P10@12 p:P10@12", d.state())
	require.Equal(t, &kvrpcpb.GetResponse{Value: b("1")}, d.do(&kvrpcpb.GetRequest{Key: b("c"), Version: 12}))
	require.Equal(t, &kvrpcpb.GetResponse{NotFound: true}, d.do(&kvrpcpb.GetRequest{Key: b("c"), Version: 11}))
	for _, reverse := range []bool{false, true} {
		req, want := &kvrpcpb.ScanRequest{StartKey: b("b"), Version: 12, Limit: 9},
			[]*kvrpcpb.KvPair{pair("c", "1"), pair("p", "2")}
		if reverse {
			req.StartKey, req.Reverse, want = b("y"), true, []*kvrpcpb.KvPair{want[1], want[0]}
		}
		require.Equal(t, &kvrpcpb.ScanResponse{Pairs: want}, d.do(req))
	}
}
