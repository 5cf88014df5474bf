//go:build e2e

package robustness

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client/bulk"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/connect"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

const ratesValue = 100 // bytes

func ratesKey(i int) []byte { return fmt.Appendf(nil, "user%012d", i) }

func (s *site) load(keys int) {
	loader, err := bulk.Open(s.t.Context(), connect.To(s.t, s.PD()), bulk.Options{Txn: true})
	require.NoError(s.t, err)
	rng, value, n := rand.NewChaCha8([32]byte{}), make([]byte, ratesValue), 0
	_, err = loader.Load(s.t.Context(), func() (bulk.Row, error) {
		if n++; n > keys {
			return bulk.Row{}, io.EOF
		}
		_, err := rng.Read(value)
		return bulk.Row{Key: ratesKey(n - 1), Value: value}, err
	})
	require.NoError(s.t, err)
}

// overwrite lets 64 clients overwrite random keys, each in a transaction of its own, and returns the number
// of commits. Without a limit of commits per second, they write as fast as they can.
func (s *site) overwrite(keys, limit int, d time.Duration) int64 {
	var commits atomic.Int64
	var clients sync.WaitGroup
	began := time.Now()
	for range 64 {
		clients.Go(func() {
			rng, value := rand.NewChaCha8([32]byte{byte(rand.Int())}), make([]byte, ratesValue)
			for time.Since(began) < d {
				if limit > 0 && float64(commits.Load()) > time.Since(began).Seconds()*float64(limit) {
					<-time.After(5 * time.Millisecond)
					continue
				}
				_, _ = rng.Read(value)
				if assert.NoError(s.t, s.db.Put(s.t.Context(), ratesKey(rand.IntN(keys)), value)) {
					commits.Add(1)
				}
			}
		})
	}
	clients.Wait()
	return commits.Load()
}

// TestStandbyRates measures a standby with one store. At full size the bucket is a real object store, and the
// test requires a replay at twice the source's rate, a lag below 15 s at 2,000 commits a second, and a
// promotion within 10 s, all in 256 MiB.
func TestStandbyRates(t *testing.T) {
	for _, keys := range size.Pick([]int{10_000}, []int{100_000, 10_000_000}) {
		t.Run(fmt.Sprint(keys), func(t *testing.T) { measureStandby(t, keys) })
	}
}

// loadedSites returns a source with keys, and a standby whose follower has loaded them from url.
func loadedSites(t *testing.T, keys int) (source, standby *site, follower *process.Process, url string) {
	setup, url := process.Setup{Schedulers: 1, Stores: 1}, filepath.Join(t.TempDir(), "backups")
	if size.Full() {
		url = urlAt(startObjectStore(t).address, "rates")
	}
	source, standby = startSite(t, setup), startSite(t, setup)
	source.load(keys)
	source.open("")
	service := source.service("service", "backup", url, "--every", "24h", "--log", "--ratelimit", "0")
	require.Eventually(t, func() bool { return strings.Contains(service.Output(), "is good") }, time.Hour, 50*time.Millisecond)
	follower = standby.service("follower", "restore", url, "--follow")
	standby.awaitApplied(1)
	return source, standby, follower, url
}

// awaitLog returns a timestamp that the log has reached, and that follows all commits so far.
func (s *site) awaitLog(url string) uint64 {
	end := s.now()
	require.NoError(s.t, s.db.Delete(s.t.Context(), []byte("absent")))
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		var all []drillInterval
		answer, err := s.Command("ctl", "backup", url, "--list", "-o", "json").Output()
		require.NoError(t, err, "%s", answer)
		require.NoError(t, json.Unmarshal(answer, &all))
		require.GreaterOrEqual(t, all[0].Until, end)
	}, 2*time.Minute, 500*time.Millisecond)
	return end
}

func measureStandby(t *testing.T, keys int) {
	source, standby, follower, url := loadedSites(t, keys)
	memory := follower.PeakMemory()
	follower.Stop()

	// The source writes alone, and the standby then replays alone, because they share the cores.
	writing := size.Pick(time.Second, time.Minute)
	commits, end := source.overwrite(keys, 0, writing), source.awaitLog(url)
	began := time.Now()
	follower.Start()
	standby.awaitApplied(end)
	replaying := time.Since(began)

	steadily := size.Pick(time.Second, 2*time.Minute)
	steady, lag := standby.greatestLagDuring(func() int64 { return source.overwrite(keys, 2000, steadily) })
	memory = max(memory, follower.PeakMemory()) >> 20
	promotion := standby.measured("promote")

	perSecond := func(n int64, d time.Duration) float64 { return float64(n) / d.Seconds() }
	t.Logf("the source commits %.0f/s, and the standby replays %.0f/s in %d MiB; at %.0f/s the greatest lag is %.1f s; "+
		"the promotion takes %.1f s in %d MiB", perSecond(commits, writing), perSecond(commits, replaying), memory,
		perSecond(steady, steadily), lag, promotion.took.Seconds(), promotion.memory)
	assert.LessOrEqual(t, max(memory, promotion.memory), 256)
	if size.Full() {
		assert.Less(t, replaying, writing/2)
		assert.Greater(t, perSecond(steady, steadily), 1950.0)
		assert.Less(t, lag, 15.0)
		assert.Less(t, promotion.took, 10*time.Second)
	}
}

// A promotion without the bucket takes less than 10 s in its worst case: the follower was far behind, and has
// died at the very end of a round of the greatest size.
func TestPromotionAfterAnUnfinishedRound(t *testing.T) {
	for _, keys := range size.Pick([]int{10_000}, []int{100_000, 10_000_000}) {
		t.Run(fmt.Sprint(keys), func(t *testing.T) { measurePromotion(t, keys) })
	}
}

func measurePromotion(t *testing.T, keys int) {
	source, standby, follower, url := loadedSites(t, keys)
	t.Logf("the follower loads the keys in %d MiB", follower.PeakMemory()>>20)
	follower.Stop()
	before, sample := standby.fence().Progress, ratesKey(0)
	want, err := source.db.Get(t.Context(), sample)
	require.NoError(t, err)
	require.NoError(t, source.db.Put(t.Context(), sample, []byte("lost")))
	// Transactions of many keys fill more than a round sooner than overwrite does.
	rng := rand.NewChaCha8([32]byte{})
	for range size.Pick(5, 150) {
		require.NoError(t, source.db.Update(t.Context(), func(tx *shoal.Tx) error {
			for range 1000 {
				value := make([]byte, ratesValue)
				_, _ = rng.Read(value)
				_ = tx.Put(ratesKey(rand.IntN(keys)), value) // the commit reports it
			}
			return nil
		}))
	}
	source.awaitLog(url)
	follower.Start()
	standby.awaitApplied(before.Applied + 1)
	follower.Stop()

	// A kill would seldom fall between a round's last commit and its report, so the test undoes that report.
	f := standby.fence()
	before.Sequence, before.Target = f.Progress.Sequence+1, f.Progress.Target
	undo := api.FenceReport{Epoch: f.Epoch, Progress: &before}
	require.NoError(t, connect.To(t, standby.PD()).API().ReportFence(t.Context(), undo))
	promotion := standby.measured("promote", "--without-bucket")
	t.Logf("the promotion takes %.1f s in %d MiB", promotion.took.Seconds(), promotion.memory)
	standby.open("")
	got, err := standby.db.Get(t.Context(), sample)
	require.NoError(t, err)
	require.Equal(t, want, got)
	assert.LessOrEqual(t, promotion.memory, 256)
	if size.Full() {
		assert.Less(t, promotion.took, 10*time.Second)
	}
}

// greatestLagDuring returns the result of a load, and the greatest lag in seconds from the first round of
// that load on. The lag before is that of an idle log.
func (s *site) greatestLagDuring(load func() int64) (commits int64, lag float64) {
	ctx, stop := context.WithCancel(s.t.Context())
	before := s.fence().Progress.Applied
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for ticks := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-ticks {
			if f := s.fence(); f.Progress.Applied > before {
				lag = max(lag, f.LagSeconds)
			}
		}
	})
	commits = load()
	stop()
	sampling.Wait()
	return commits, lag
}
