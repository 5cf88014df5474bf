package conn

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
)

func TestAStoreHasALaneForEachTwoCores(t *testing.T) {
	for cores, further := range map[int]int{0: 0, 1: 0, 3: 0, 4: 1, 16: 7, 64: maxLanes - 1} {
		s := new(store)
		s.addLanes(cores)
		require.Len(t, *s.lanes.Load(), further, "%d cores", cores)
	}
}

func TestOnlyOverlappingRequestsUseFurtherLanes(t *testing.T) {
	closed, end := context.WithCancel(t.Context())
	end() // so the new lane never connects
	c, s := &Conn{life: closed}, new(store)
	s.addLanes(4)
	further := (*s.lanes.Load())[0]
	first, w := waiting(t, nil)

	first.abandon(w, context.Canceled)
	require.Same(t, first, c.lane(s, first, 1))
	require.Nil(t, further.latest)

	require.NoError(t, first.enqueue(&kvrpcpb.GetRequest{}, w))
	require.Same(t, first, c.lane(s, first, 1), "no request waits for a lane")
	require.NotNil(t, further.latest)

	second, _ := waiting(t, nil)
	further.open.Store(second)
	require.Same(t, second, c.lane(s, first, 1))
	require.Same(t, first, c.lane(s, first, 2))
}

// The only request of a lane may wait for a lock whose commit is in the next batch.
func TestAnAnswerInOneLaneEndsTheBatchOfItsStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writes := &stage{longest: maxWriteWait}
		var queues [3]queue
		for i, id := range []uint64{1, 1, 2} {
			queues[i].store, queues[i].wake = id, func() {}
			writes.add(&queues[i], write, true)
		}
		writes.start()
		writes.answered(&queues[0])
		require.Equal(t, []*queue{&queues[2]}, writes.awaited)
	})
}
