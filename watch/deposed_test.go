package watch

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
)

func TestAWatcherLeavesASilentStoreOnlyIfAnotherOneLeads(t *testing.T) {
	r := newRig(t, Options{})
	feed := r.to.feeds[feedKey{2, 1}]
	now := feed.heardAt
	ends := func(after time.Duration, leader uint64) (ended bool) {
		r.to.cancel = func() { ended = true }
		now = now.Add(after)
		r.endDeposed(now, func(_ context.Context, id uint64) (*metapb.Region, *metapb.Peer, error) {
			require.EqualValues(t, 2, id)
			return nil, &metapb.Peer{StoreId: leader}, nil
		})
		return ended
	}
	require.False(t, ends(doubtAfter, 3), "the feed has not been silent for long")
	require.False(t, ends(doubtEvery, r.to.id), "the link is slow")
	require.False(t, ends(doubtEvery, 0), "the scheduler knows no leader")
	require.False(t, ends(doubtEvery/2, 3), "the scheduler has just been asked")
	require.True(t, ends(doubtEvery, 3))
	feed.named = true
	require.False(t, ends(doubtEvery, 3), "the scheduler's knowledge is older than the feed")
}
