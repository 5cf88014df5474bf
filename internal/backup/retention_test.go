package backup

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// Backups fail, kills omit marks, and the clock jumps. What a moment of the window needs never expires.
func TestRetention(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		retain := time.Duration(rapid.IntRange(1, 100).Draw(t, "hours")) * time.Hour
		var all []Generation
		now := uint64(leastTimestamp)
		for range rapid.IntRange(1, 30).Draw(t, "generations") {
			now += timestamps(time.Duration(rapid.SampledFrom([]int{1, 24, 24, 24, 9000}).Draw(t, "pause")) * time.Hour)
			state := rapid.IntRange(0, 5).Draw(t, "state")
			if all = append(all, Generation{Timestamp: now, Complete: state > 0, Checked: state > 1}); state <= 1 {
				continue
			}
			good := slices.DeleteFunc(slices.Clone(all), func(g Generation) bool { return !g.good() })
			old, complete := expiring(all, retain), 0
			for _, g := range old {
				if g.Complete {
					complete++
				}
				later := slices.IndexFunc(good, func(o Generation) bool { return o.Timestamp > g.Timestamp })
				require.LessOrEqual(t, good[later].Timestamp, now-timestamps(retain), "a good one covers the window's beginning")
				require.GreaterOrEqual(t, len(good)-later, leastGood)
			}
			require.LessOrEqual(t, complete, mostExpiring)
			for _, g := range old[:rapid.IntRange(0, len(old)).Draw(t, "marked before a kill")] {
				all[slices.Index(all, g)].Expired = time.Unix(1, 0)
			}
		}
	})
}

func TestDailyGenerationsExpireAfterTheWindow(t *testing.T) {
	var all []Generation
	for day := range 20 {
		all = append(all, Generation{
			Timestamp: leastTimestamp + timestamps(time.Duration(day)*24*time.Hour),
			Complete:  true, Checked: true,
		})
		for _, g := range expiring(all, 7*24*time.Hour) {
			all = slices.DeleteFunc(all, func(o Generation) bool { return o == g })
		}
		require.Len(t, all, min(day+1, 8))
	}
}
