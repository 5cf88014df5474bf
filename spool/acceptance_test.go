package spool

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/spool/internal/machine"
	"github.com/shoal-kv/shoal/spool/queue"
)

// A scheduler's clock advances in steps, so an estimate between two steps is above its next timestamps.
func TestAKeptRowLosesToAWriteOfTheNextMoment(t *testing.T) {
	stores := newFakeStores(1)
	stores.last = machine.Timestamp(time.Now().Add(time.Hour).UnixMilli()) // its physical part stays
	p := startOn(t, newDisk(), stores, func(o *Options) {
		o.RetryInterval, o.RetryMaxInterval = time.Hour, time.Hour
	})
	defer p.Close()
	p.connected(t)
	stores.setDown('0', true)
	p.keeps(t, row("0", "pauses the region"))
	require.Eventually(t, func() bool { return p.now() > stores.now() }, time.Minute, time.Millisecond)
	p.keeps(t, row("00", "kept"))
	stores.mu.Lock()
	at := stores.next()
	stores.versions["00"] = []version{{at, "other", at}}
	stores.mu.Unlock()
	stores.setDown('0', false)
	require.Eventually(t, func() bool { // a write ends the pause
		_, err := p.Write(t.Context(), Quorum, []Row{row("01", "v")})
		return err == nil && p.Status().Waiting == 0
	}, time.Minute, time.Millisecond)
	require.Equal(t, map[string]string{"kept": "newer"}, losers(t, p.disk))
}

func TestAWriteIsNewerThanTheRowsThatWereKeptBeforeIt(t *testing.T) {
	stores := newFakeStores(1)
	p := startOn(t, newDisk(), stores, nil)
	defer p.Close()
	p.connected(t)
	p.heard(stores.now() + machine.Timestamp(50)) // the estimate is ahead
	accepted := p.acceptance(false)
	_, commit, err := p.commit(t.Context(), &fakeClient{stores, new(atomic.Bool)}, []queue.Pair{row("0", "direct")})
	require.NoError(t, err)
	require.Greater(t, commit, accepted)
}
