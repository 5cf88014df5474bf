package keyclient

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// rawStores has two regions, which meet at the key m. It records the requests that it applies.
type rawStores struct {
	outdatedScheduler
	// version2 selects the keys of keyspace 1.
	version2 bool
	// fail may return the result of a put that is not applied.
	fail    func(*kvrpcpb.RawBatchPutRequest) *Call
	applied []Request
}

func (e *rawStores) client() *Client {
	if e.version2 {
		return New(e, Config{Raw: true, Version: keyspace.V2, Keyspace: 1})
	}
	return New(e, Config{Raw: true})
}

func (e *rawStores) Locate(_ context.Context, stored []byte) (*metapb.Region, *metapb.Peer, error) {
	c := e.client()
	r := &metapb.Region{Id: 1, EndKey: c.stored(c.full([]byte("m"))), Peers: threePeers}
	if string(stored) >= string(r.EndKey) {
		r.Id, r.StartKey, r.EndKey = 2, r.EndKey, nil
	}
	return r, threePeers[0], nil
}

func (*rawStores) LocateRange(context.Context, keyrange.Range, int) []Located { return nil }

func (e *rawStores) Exchange(_ context.Context, calls []Call) {
	for i := range calls {
		call := &calls[i]
		if put, ok := call.Request.(*kvrpcpb.RawBatchPutRequest); ok && e.fail != nil {
			if failed := e.fail(put); failed != nil {
				call.Response, call.Err, call.Unsent = failed.Response, failed.Err, failed.Unsent
				continue
			}
		}
		call.Response, e.applied = &kvrpcpb.RawBatchPutResponse{}, append(e.applied, call.Request)
	}
}

// puts returns the applied rows.
func (e *rawStores) puts() (rows []string) {
	for _, req := range e.applied {
		put := req.(*kvrpcpb.RawBatchPutRequest)
		for i, p := range put.Pairs {
			rows = append(rows, fmt.Sprintf("%s=%s/%d", p.Key, p.Value, put.Ttls[i]))
		}
	}
	return rows
}

func refusedPut(e *errorpb.Error) *Call {
	return &Call{Response: &kvrpcpb.RawBatchPutResponse{RegionError: e}}
}

func failedPut(text string) *Call { return &Call{Response: &kvrpcpb.RawBatchPutResponse{Error: text}} }

func TestARawBatchReportsItsOutcome(t *testing.T) {
	lost, denied := &Call{Err: io.EOF}, failedPut(`keyspace "a" is disabled`)
	stale := refusedPut(&errorpb.Error{StaleCommand: &errorpb.StaleCommand{}})
	for name, c := range map[string]struct {
		// first has the result of the first request to each region.
		first   [2]*Call
		want    errcode.Code
		applied int
	}{
		"lost answer":           {[2]*Call{lost, nil}, errcode.Undetermined, 1},
		"stale command":         {[2]*Call{nil, stale}, errcode.Undetermined, 1},
		"rejected":              {[2]*Call{denied, denied}, errcode.Disabled, 0},
		"rejected, and applied": {[2]*Call{denied, nil}, errcode.Undetermined, 1},
		"rejected, and lost":    {[2]*Call{denied, lost}, errcode.Undetermined, 0},
		"not received":          {[2]*Call{{Err: io.EOF, Unsent: true}, refusedPut(notLeader(threePeers[2]))}, 0, 2},
	} {
		env := &rawStores{fail: func(put *kvrpcpb.RawBatchPutRequest) (failed *Call) {
			failed, c.first[put.Context.RegionId-1] = c.first[put.Context.RegionId-1], nil
			return failed
		}}
		err := env.client().RawPutAll(t.Context(), []RawPut{{Key: []byte("a")}, {Key: []byte("z")}})
		require.Equal(t, c.applied == 2, err == nil, name)
		require.Equal(t, c.want, errcode.Of(err), name)
		require.Len(t, env.applied, c.applied, name)
	}
}

func TestARawBatchWritesEachKeyOnce(t *testing.T) {
	const tooLarge = "max entry size exceeded, size: 9"
	rows := []RawPut{{Key: []byte("k007"), Value: []byte("replaced")}}
	var want []string
	for i := range 100 {
		rows = append(rows, RawPut{fmt.Appendf(nil, "k%03d", i), []byte("v"), uint64(i)})
		want = append(want, fmt.Sprintf("k%03d=v/%d", i, i))
	}
	for _, refusal := range []*Call{
		failedPut(tooLarge), refusedPut(&errorpb.Error{RaftEntryTooLarge: &errorpb.RaftEntryTooLarge{}}),
	} {
		most, full := 7, 500 // enough for more than fullRetries rounds
		env := &rawStores{fail: func(put *kvrpcpb.RawBatchPutRequest) *Call {
			if len(put.Pairs) > most {
				return refusal
			}
			if full--; full >= 0 {
				return refusedPut(&errorpb.Error{DiskFull: &errorpb.DiskFull{StoreId: []uint64{1, 2, 3}}})
			}
			return nil
		}}
		require.NoError(t, env.client().RawPutAll(t.Context(), rows))
		require.ElementsMatch(t, want, env.puts())
		most = 0
		require.Equal(t, errcode.TooLarge, errcode.Of(env.client().RawPutAll(t.Context(), rows)))
	}
}

func TestRawBatchesNameTheirFamilyAndTakeLatches(t *testing.T) {
	env, key := &rawStores{}, []byte("k")
	c := env.client().InFamily("lock")
	require.NoError(t, c.RawPutAll(t.Context(), []RawPut{{Key: key}}))
	require.NoError(t, c.RawDeleteAll(t.Context(), [][]byte{key}))
	require.Len(t, env.applied, 2)
	for _, req := range env.applied {
		require.True(t, req.(interface{ GetForCas() bool }).GetForCas())
		require.Equal(t, "lock", req.(interface{ GetCf() string }).GetCf())
	}
}

func TestARawRangeIsDeletedRegionByRegion(t *testing.T) {
	for _, version2 := range []bool{false, true} {
		env := &rawStores{version2: version2}
		c := env.client()
		rest, ended, err := c.RawDeleteRange(t.Context(), keyrange.Range{Start: []byte("a")})
		require.NoError(t, err)
		require.False(t, ended)
		_, ended, err = c.RawDeleteRange(t.Context(), rest)
		require.NoError(t, err)
		require.True(t, ended)
		var bounds [][]byte
		for _, req := range env.applied {
			deletion := req.(*kvrpcpb.RawDeleteRangeRequest)
			bounds = append(bounds, deletion.StartKey, deletion.EndKey)
		}
		boundary := c.full([]byte("m"))
		require.Equal(t, [][]byte{c.full([]byte("a")), boundary, boundary, c.Bounds().End}, bounds)
	}
}
