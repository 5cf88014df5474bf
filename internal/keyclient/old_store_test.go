package keyclient

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// oldStores is a cluster of an earlier release with two regions, which meet at m. It lists the prewrites.
type oldStores struct {
	Env
	ts        uint64
	prewrites []string
}

func (e *oldStores) Timestamp(context.Context) (uint64, error) { e.ts++; return e.ts, nil }
func (*oldStores) Now() time.Duration                          { return time.Second }

func (*oldStores) Background(ctx context.Context, work func(context.Context)) { work(ctx) }

func (*oldStores) Locate(_ context.Context, stored []byte) (*metapb.Region, *metapb.Peer, error) {
	r, boundary := &metapb.Region{Peers: []*metapb.Peer{{}}}, memcomparable.Encode(nil, []byte("m"))
	if stored[0] < 'm' {
		r.EndKey = boundary
	} else {
		r.StartKey = boundary
	}
	return r, nil, nil
}

func (e *oldStores) Exchange(_ context.Context, calls []Call) {
	for i := range calls {
		switch q := calls[i].Request.(type) {
		case *kvrpcpb.RawCoprocessorRequest:
			calls[i].Response = &kvrpcpb.RawCoprocessorResponse{Error: "this request is not supported by this server"}
		case *kvrpcpb.PrewriteRequest:
			for _, m := range q.Mutations {
				e.prewrites = append(e.prewrites, fmt.Sprintf("%s %s", m.Op, m.Key))
			}
			calls[i].Response = &kvrpcpb.PrewriteResponse{}
		default:
			calls[i].Response = &kvrpcpb.CommitResponse{}
		}
	}
}

// The client never falls back to snapshot isolation: it locks the keys that it has read, and refuses a range.
func TestCommitsOnStoresOfAnEarlierRelease(t *testing.T) {
	stores := &oldStores{ts: 10}
	c := New(stores, Config{})
	commit := func(txn Commit) ([]string, error) {
		stores.prewrites = nil
		txn.Start, txn.ReadAt, txn.Writes = 5, 5, []Write{{Key: []byte("b"), Value: []byte("v")}}
		_, err := c.Commit(t.Context(), txn)
		return stores.prewrites, err
	}
	locked, err := commit(Commit{Keys: [][]byte{[]byte("a")}})
	require.NoError(t, err)
	require.Equal(t, []string{"Lock a", "Put b"}, locked)

	_, err = commit(Commit{Keys: [][]byte{[]byte("z")}})
	require.True(t, errcode.RolledBack(err), "the validation shows the store's release")
	locked, err = commit(Commit{Keys: [][]byte{[]byte("z")}})
	require.NoError(t, err)
	require.Equal(t, []string{"Put b", "Lock z"}, locked)

	for _, prefix := range []string{"a", "z"} {
		_, err = commit(Commit{Ranges: []keyrange.Range{keyrange.Prefix([]byte(prefix))}})
		require.Equal(t, errcode.OldStore, errcode.Of(err))
		require.ErrorContains(t, err, "upgrade all stores")
	}
}
