package backup

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/proto/registration"
)

// Some generations are damaged or unchecked. What a moment of the window needs never expires.
func TestRetention(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		model, all := drawHistories(t, kindsOfData.Draw(t, "data"))
		for retain := range uint64(12) {
			old, err := (&Catalog{Generations: all}).expiring(t.Context(), time.Duration(retain)*time.Millisecond)
			require.NoError(t, err)
			require.LessOrEqual(t, len(old), mostExpiring)
			if len(old) == 0 {
				continue
			}
			require.Equal(t, all[:len(old)], old)
			good := where(all[len(old):], (*Generation).good)
			require.GreaterOrEqual(t, len(good), leastGood)
			newest := good[len(good)-1].Timestamp / tick
			require.LessOrEqual(t, good[0].Timestamp/tick+retain, newest, "a good one covers the window's beginning")
			for at := newest - retain; at < newest+10; at++ {
				needed := newestWith(model, func(h *history) bool { return !h.unchecked && h.has(at, 'g', 'd') })
				require.True(t, needed < 0 || needed >= len(old), "tick %d", at)
			}
		}
	})
}

func TestDailyGenerationsExpireAfterTheWindow(t *testing.T) {
	c := &Catalog{Generations: []*Generation{{Timestamp: 1}}} // an unfinished one
	for day := range 20 {
		h := history{at: uint64(day+1) * uint64(24*time.Hour/time.Millisecond)}
		c.Generations = append(c.Generations, h.generation(registration.TxnData))
		old, err := c.expiring(t.Context(), 7*24*time.Hour)
		require.NoError(t, err)
		c.Generations = where(c.Generations, func(g *Generation) bool { return !slices.Contains(old, g) })
		require.Len(t, c.Generations, min(day+2, 8))
	}
}
