package readers

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/keyspace"
)

// waitFor begins a step that reads some bytes, and reports whether the pool has let it wait alone. end ends
// the step.
func waitFor(p *Pool, owner keyspace.Space, bytes int) (placed bool, end func()) {
	calls := make(chan struct{}, 1)
	w := p.Watch(func() { calls <- struct{}{} })
	w.Begin(owner)
	p.BeginRead(bytes)
	synctest.Wait()
	return len(calls) > 0, func() {
		p.EndRead(bytes)
		w.End()
		w.Close()
	}
}

func TestAStepAfterTheStartOfAReadIsNotSuspected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pool
		w := p.Watch(func() {})
		defer w.Close()
		p.BeginRead(1)
		synctest.Wait()
		w.Begin(0)
		p.inspect()
		require.False(t, w.End())

		w.Begin(0)
		p.BeginRead(1)
		synctest.Wait()
		require.True(t, w.End())
		require.Equal(t, Stats{Granted: 1}, p.Stats())
	})
}

func TestAKeyspaceLeavesPlacesToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pool
		for owner, share := range []int{maxReaders / 2, maxReaders / 3} {
			for i := range share + 1 {
				placed, end := waitFor(&p, keyspace.Space(owner), 1)
				require.Equal(t, i < share, placed, "reader %d of keyspace %d", i, owner)
				defer end()
			}
		}
		time.Sleep(6 * time.Second)
		require.InDelta(t, 10, p.Stats().Busy.Seconds(), 0.1, "a half and a third of the places")
		placed, end := waitFor(&p, 2, 1)
		defer end()
		require.True(t, placed)
	})
}

func TestARefusedReaderGetsTheNextPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pool
		placed, endFirst := waitFor(&p, 0, maxBytes)
		require.True(t, placed)
		placed, endSecond := waitFor(&p, 0, 1)
		require.False(t, placed, "too many bytes are being read")
		endFirst()
		synctest.Wait()
		require.Equal(t, 1, p.Stats().Readers)
		endSecond()
		require.Zero(t, p.Stats().Readers)
	})
}

func TestPrefetchLoadsAWindowAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, latency = 10 * window, time.Millisecond
		var p Pool
		defer p.Close()
		var cached [keys]chan struct{}
		read := func(int) {
			p.BeginRead(1)
			time.Sleep(latency)
			p.EndRead(1)
		}
		for i := range cached {
			cached[i] = make(chan struct{})
		}
		began, ahead := time.Now(), p.Prefetch(0, keys, func(i int) { read(i); close(cached[i]) })
		for i := range keys {
			ahead.At(i)
			select {
			case <-cached[i]:
			default:
				read(i)
			}
			synctest.Wait()
			require.LessOrEqual(t, p.Stats().Readers, window+1)
		}
		ahead.End()
		require.Equal(t, keys/window*latency, time.Since(began))
	})
}
