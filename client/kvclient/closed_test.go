package kvclient

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
)

// closing has the closed timestamps of stores. All other stores hang.
type closing struct {
	closed    map[uint64]uint64
	safePoint uint64
}

func (c *closing) closedOn(ctx context.Context, store uint64) (uint64, error) {
	if ts, up := c.closed[store]; up {
		return ts, nil
	}
	<-ctx.Done()
	return 0, ctx.Err()
}

func TestStaleReadsFollowTheStoresThatAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, listed := &closing{closed: map[uint64]uint64{1: 20, 2: 10, 4: 0}}, false
		p := newClosedPoller(func(ctx context.Context) ([]*metapb.Store, error) {
			if listed { // the schedulers hang from then on
				<-ctx.Done()
				return nil, ctx.Err()
			}
			listed = true
			return []*metapb.Store{{Id: 1}, {Id: 2}, {Id: 3}, {Id: 4}}, nil
		}, stores.closedOn, func(context.Context) (uint64, error) { return stores.safePoint, nil })
		require.EqualValues(t, 10, p.least(t.Context(), 0), "the first read has a timestamp")
		require.EqualValues(t, 20, p.least(t.Context(), 15))
		require.Zero(t, p.least(t.Context(), 25))
		p.close()

		for _, closed := range []map[uint64]uint64{{1: 30}, nil} {
			stores.closed = closed
			p.poll(t.Context())
			require.EqualValues(t, 30, p.least(t.Context(), 0))
		}

		stores.closed, stores.safePoint = map[uint64]uint64{1: 50, 2: 10}, 40
		p.poll(t.Context())
		require.EqualValues(t, 50, p.least(t.Context(), 0), "gc has passed a store that lags")
	})
}
