package kvclient

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// silent is a connection to stores that never answer.
type silent struct {
	keyclient.Env
	waiting atomic.Int32
}

func (s *silent) Exchange(ctx context.Context, _ []keyclient.Call) {
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	<-ctx.Done()
}

func TestReadsAtAStoreTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores := new(silent)
		c := &readLimits{Env: stores}
		var cancels []func()
		// send sends 100 requests, and returns how many of them have reached a store.
		send := func(req keyclient.Request) int {
			before := stores.waiting.Load()
			ctx, cancel := context.WithCancel(t.Context())
			cancels = append(cancels, cancel)
			for range 100 {
				go c.Exchange(ctx, []keyclient.Call{{Request: req}})
			}
			synctest.Wait()
			return int(stores.waiting.Load() - before)
		}
		to := func(store, region uint64, stale bool) *kvrpcpb.Context {
			return &kvrpcpb.Context{Peer: &metapb.Peer{StoreId: store}, RegionId: region, StaleRead: stale}
		}
		get := func(store, region uint64, stale bool) int {
			return send(&kvrpcpb.GetRequest{Context: to(store, region, stale)})
		}
		require.Equal(t, 32, get(1, 1, false))
		require.Zero(t, get(1, 1, false))
		require.Equal(t, 32, get(2, 1, false))
		require.Equal(t, 32, get(1, 1, true))
		require.Equal(t, 8, send(&kvrpcpb.ScanRequest{Context: to(1, 1, false)}))
		require.Equal(t, 100, send(&kvrpcpb.RawPutRequest{Context: to(1, 1, false)}))

		before := stores.waiting.Load()
		cancels[0]()
		synctest.Wait()
		require.Equal(t, before, stores.waiting.Load(), "the second hundred have got the turns of the first")
		require.Equal(t, 16, get(1, 2, false), "a region that hangs leaves turns to another one")
		require.Zero(t, get(1, 3, false), "the store has a limit too")
		for _, cancel := range cancels {
			cancel()
		}
		synctest.Wait()
		require.Zero(t, c.reads.Len(readLine{store: 1, kind: getRead}))
	})
}

func TestAnOutageIsNoConflict(t *testing.T) {
	for earlier, want := range map[error]errcode.Code{
		nil: errcode.Conflict, lease.ErrConflict: errcode.Conflict,
		&errcode.Error{RolledBack: true}: errcode.Unavailable, errcode.Errorf(errcode.Undetermined, "no answer"): errcode.Unavailable,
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
			require.Equal(t, want, AsError(err).Code, "after %v", earlier)
		})
	}
}
