package kvclient

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// closing has stores with closed timestamps. All other stores hang.
type closing struct {
	silent
	closed map[string]uint64
}

func (c *closing) SendRequest(ctx context.Context, addr string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	if ts, up := c.closed[addr]; up {
		return &tikvrpc.Response{Resp: &kvrpcpb.StoreSafeTSResponse{SafeTs: ts}}, nil
	}
	return c.silent.SendRequest(ctx, addr, req, timeout)
}

func TestStaleReadsFollowTheStoresThatAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, listed := &closing{closed: map[string]uint64{"a": 20, "b": 10, "new": 0}}, false
		p := newClosedPoller(func(ctx context.Context) ([]*metapb.Store, error) {
			if listed { // the schedulers hang from then on
				<-ctx.Done()
				return nil, ctx.Err()
			}
			listed = true
			return []*metapb.Store{{Address: "a"}, {Address: "b"}, {Address: "down"}, {Address: "new"}}, nil
		}, stores)
		require.EqualValues(t, 10, p.least(t.Context(), 0), "the first read has a timestamp")
		require.EqualValues(t, 20, p.least(t.Context(), 15))
		require.Zero(t, p.least(t.Context(), 25))
		p.close()

		for _, closed := range []map[string]uint64{{"a": 30}, nil} {
			stores.closed = closed
			p.poll(t.Context())
			require.EqualValues(t, 30, p.least(t.Context(), 0))
		}
	})
}
