package kvclient

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/lease"
)

func TestRenewalsJoinOnlyTransactionsThatHaveNotBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ended = 3
		var r renewals
		var callers sync.WaitGroup
		groups := make(chan []lease.ID)
		renew := func(_ context.Context, ids []lease.ID) map[lease.ID]lease.Info {
			groups <- ids
			renewed := make(map[lease.ID]lease.Info)
			for _, id := range ids {
				renewed[id] = lease.Info{ID: id}
			}
			delete(renewed, ended)
			return renewed
		}
		for id := range lease.ID(maxJoined + 3) {
			callers.Go(func() {
				info, ok := r.together(t.Context(), id, renew)
				assert.Equal(t, id != ended, ok && info.ID == id, id)
			})
			synctest.Wait()
		}
		require.Equal(t, []int{1, maxJoined, 2}, []int{len(<-groups), len(<-groups), len(<-groups)})
		callers.Wait()
	})
}

func TestAHangingRenewalDelaysOthersOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r renewals
		hang := func(context.Context, []lease.ID) map[lease.ID]lease.Info {
			<-t.Context().Done()
			return nil
		}
		go r.together(t.Context(), 1, hang)
		synctest.Wait()
		began := time.Now()
		_, ok := r.together(t.Context(), 2, hang)
		require.False(t, ok)
		require.Equal(t, joinTimeout, time.Since(began))
	})
}

func TestASlowRenewalAloneIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ok := new(renewals).together(t.Context(), 1, func(ctx context.Context, _ []lease.ID) map[lease.ID]lease.Info {
			select {
			case <-time.After(2 * joinTimeout):
				return map[lease.ID]lease.Info{1: {}}
			case <-ctx.Done():
				return nil
			}
		})
		require.True(t, ok)
	})
}
