package kvclient

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// silent is a connection to stores that never answer.
type silent struct {
	tikv.Client
	waiting atomic.Int32
}

func (s *silent) SendRequest(ctx context.Context, _ string, _ *tikvrpc.Request, _ time.Duration,
) (*tikvrpc.Response, error) {
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestReadsAtAStoreTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores := new(silent)
		c := &connections{Client: stores}
		var cancels []func()
		// send sends 100 requests, and returns how many of them have reached a store.
		send := func(store string, region uint64, kind tikvrpc.CmdType, stale bool) int {
			before := stores.waiting.Load()
			ctx, cancel := context.WithCancel(t.Context())
			cancels = append(cancels, cancel)
			req := &tikvrpc.Request{Type: kind}
			req.RegionId, req.StaleRead = region, stale
			for range 100 {
				go func() { _, _ = c.SendRequest(ctx, store, req, 0) }()
			}
			synctest.Wait()
			return int(stores.waiting.Load() - before)
		}
		require.Equal(t, 32, send("a", 1, tikvrpc.CmdGet, false))
		require.Zero(t, send("a", 1, tikvrpc.CmdGet, false))
		require.Equal(t, 32, send("b", 1, tikvrpc.CmdGet, false))
		require.Equal(t, 32, send("a", 1, tikvrpc.CmdGet, true))
		require.Equal(t, 8, send("a", 1, tikvrpc.CmdScan, false))
		require.Equal(t, 100, send("a", 1, tikvrpc.CmdRawPut, false))

		before := stores.waiting.Load()
		cancels[0]()
		synctest.Wait()
		require.Equal(t, before, stores.waiting.Load(), "the second hundred have got the turns of the first")
		require.Equal(t, 16, send("a", 2, tikvrpc.CmdGet, false), "a region that hangs leaves turns to another one")
		require.Zero(t, send("a", 3, tikvrpc.CmdGet, false), "the store has a limit too")
		for _, cancel := range cancels {
			cancel()
		}
		synctest.Wait()
		require.Empty(t, c.reads.lines)
	})
}

func TestAnOutageIsNoConflict(t *testing.T) {
	for earlier, want := range map[error]Code{
		nil: Conflict, errContention: Conflict, errRolledBack: Unavailable, Errorf(Undetermined, "no answer"): Unavailable,
	} {
		synctest.Test(t, func(t *testing.T) {
			c, keys, answers := new(Client), [][]byte{[]byte("k")}, make(chan error)
			defer close(answers)
			apply := func() (Result, error) { return Result{}, <-answers }
			for range 2 {
				go c.inTurn(t.Context(), keys, apply)
			}
			synctest.Wait()
			time.AfterFunc(time.Second, func() { answers <- earlier })
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			_, err := c.inTurn(ctx, keys, apply)
			require.Equal(t, want, CodeOf(err), "after %v", earlier)
		})
	}
}
