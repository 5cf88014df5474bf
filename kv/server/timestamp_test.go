package server

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
)

// The scheduler's clock may jump far ahead between two of its answers to the store. The store asks the
// scheduler before it rejects a timestamp as one from the future.
func TestTheSchedulersClockJumps(t *testing.T) {
	const hour = 3600 * 1000 << keys.LogicalBits
	const present = uint64(102 * hour)
	var asked atomic.Int64
	s := NewServer(newStandalone(t, memdb.New()), Dependencies{
		MustVerify: func(ts uint64) bool { return ts > 100*hour },
		Timestamp:  func(context.Context) (uint64, error) { return present + uint64(asked.Add(1)), nil },
	})
	resp, err := s.KvGet(t.Context(), &kvrpcpb.GetRequest{Key: []byte("a"), Version: present})
	require.NoError(t, err)
	require.Equal(t, &kvrpcpb.GetResponse{NotFound: true}, resp)
	resp, err = s.KvGet(t.Context(), &kvrpcpb.GetRequest{Key: []byte("b"), Version: present + hour})
	require.NoError(t, err)
	require.Contains(t, resp.String(), "from the future")
	require.EqualValues(t, 2, asked.Load())
}
