package pebbledb

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

// The sets grow to many runs and shrink again. An earlier set keeps its content.
func TestChangeSetsAgainstAMap(t *testing.T) {
	const keys, rounds = 12 * runLength, 100
	rng := rand.New(rand.NewPCG(1, 1))
	key := func(n int) []byte { return fmt.Appendf(nil, "%04d", n) }
	var set changeSet
	model := map[string]*change{}
	for round := range rounds {
		var list changeList
		for first, n := rng.IntN(keys), rng.IntN(3*runLength); n > 0; n-- {
			if k := key((first + rng.IntN(1+4*n)) % keys); rng.IntN(rounds) < round {
				list.delete(engine.Lock, k)
			} else {
				list.put(engine.Lock, k, nil)
			}
		}
		later, earlier, before := list.sorted(), set, slices.Concat(set...)
		set = set.with(later, func(c *change) bool { return c.value == nil })
		require.True(t, slices.Equal(before, slices.Concat(earlier...)))
		for _, c := range later {
			if model[string(c.key)] = c; c.value == nil {
				delete(model, string(c.key))
			}
		}
		sorted := append(slices.Sorted(maps.Keys(model)), "")
		for n := range keys + 1 {
			k := appendKey(nil, engine.Lock, key(n))
			at, _ := slices.BinarySearch(sorted[:len(model)], string(k))
			require.True(t, set.get(k) == model[string(k)] && set.from(k) == model[sorted[at]], "round %d, key %d", round, n)
			require.True(t, set.below(k) == model[sorted[(at+len(model))%len(sorted)]], "round %d, key %d", round, n)
		}
	}
}
