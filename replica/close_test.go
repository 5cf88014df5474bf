package replica_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// A founder reads its tombstones, and a closed engine panics when it is read.
func TestCreateAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.config.InMemory = false
		m := r.start("a:1")
		require.NoError(t, m.Close())
		_, err := m.Host().Create(r.ctx, 2, []string{"a:1", "b:1"})
		require.ErrorIs(t, err, replica.ErrClosed)
	})
}

func TestCloseEndsACreateThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.config.InMemory = false
		m, created := r.start("a:1"), make(chan error)
		go func() {
			_, err := m.Host().Create(r.ctx, 2, []string{"a:1", "b:1"})
			created <- err
		}()
		r.until("the call waits", func() bool { return m.Host().Creates(2) })
		require.NoError(t, m.Close())
		require.ErrorIs(t, <-created, replica.ErrClosed)
	})
}

// Lead may notice the end of the group while the waiting commands still receive their answers.
func TestLeadReturnsWhyTheGroupEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.found("a:1")[0]
		r.apply(m, "first")
		entered, release := m.block("x")
		defer release()
		var ending sync.WaitGroup
		defer ending.Wait()
		returned := make(chan struct{})
		defer close(returned)
		err := m.Lead(r.ctx, func(ctx context.Context, _ uint64) error {
			m.Go(r.ctx, []byte("x"), func(replica.Result, error) { <-returned })
			<-entered
			ending.Go(m.End)
			<-ctx.Done()
			return nil
		})
		require.ErrorIs(t, err, replica.ErrClosed)
	})
}
