package keyclient

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

func TestTheRegionCacheAgainstAList(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	key := func(n int) []byte {
		if n == 0 || n >= 200 {
			return nil
		}
		return []byte{byte(n)}
	}
	var cache regionCache
	var list []*route
	for step := range 2000 {
		start, epoch := rng.IntN(200), &metapb.RegionEpoch{Version: uint64(step + rng.IntN(100))}
		r := &route{meta: &metapb.Region{RegionEpoch: epoch}}
		r.Start, r.End = key(start), key(start+1+rng.IntN(1+rng.IntN(8)))
		r.doubted.Store(rng.IntN(4) == 0)
		cache.put(r)
		overlaps := func(old *route) bool { return old.Overlaps(r.Range) }
		if !slices.ContainsFunc(list, func(old *route) bool {
			return overlaps(old) && old.meta.RegionEpoch.Version > epoch.Version && !old.doubted.Load()
		}) {
			list = append(slices.DeleteFunc(list, overlaps), r)
		}
		require.Equal(t, len(list), cache.published.Load().Len())
		probe := key(rng.IntN(200))
		var want *route
		if at := slices.IndexFunc(list, func(r *route) bool { return r.Contains(probe) }); at >= 0 {
			want = list[at]
		}
		require.Same(t, want, cache.find(probe))
	}
}

// manyRegions is a scheduler that counts its lookups.
type manyRegions struct {
	Env
	regions []Located
	lookups int
	// noRanges makes LocateRange fail.
	noRanges bool
}

func decimalKey(i int) []byte { return fmt.Appendf(nil, "k%08d", i) }

func newManyRegions(n int) *manyRegions { return newRegionsAt(n, decimalKey) }

func newRegionsAt(n int, boundary func(int) []byte) *manyRegions {
	e := new(manyRegions)
	var start []byte
	for i := range n {
		r := &metapb.Region{Id: uint64(i + 1), StartKey: start, Peers: threePeers}
		if i < n-1 {
			r.EndKey = boundary(i + 1)
		}
		e.regions, start = append(e.regions, Located{r, threePeers[0]}), r.EndKey
	}
	return e
}

func (e *manyRegions) lookUp(key []byte) []Located {
	e.lookups++
	after := sort.Search(len(e.regions), func(i int) bool { return bytes.Compare(e.regions[i].Region.StartKey, key) > 0 })
	return e.regions[after-1:]
}

func (e *manyRegions) Locate(_ context.Context, key []byte) (*metapb.Region, *metapb.Peer, error) {
	found := e.lookUp(key)[0]
	return found.Region, found.Leader, nil
}

func (e *manyRegions) LocateRange(_ context.Context, r keyrange.Range, limit int) []Located {
	if e.noRanges {
		return nil
	}
	found := e.lookUp(r.Start)
	within := sort.Search(len(found), func(i int) bool { return i > 0 && !r.Contains(found[i].Region.StartKey) })
	return found[:min(limit, within)]
}

// locateAll looks up the regions in their order, as a scan does, and returns their number.
func locateAll(t testing.TB, c *Client) (n int) {
	for key := []byte(nil); n == 0 || len(key) > 0; n++ {
		r, err := c.locate(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		key = r.End
	}
	return n
}

func TestRegionsInOrderAreLookedUpTogether(t *testing.T) {
	e := newManyRegions(300)
	c := New(e, Config{Raw: true})
	inTheMiddle := []byte("k00000100x")
	known, err := c.locate(t.Context(), inTheMiddle)
	require.NoError(t, err)
	require.Equal(t, 1, c.regions.published.Load().Len(), "a single key needs a single route")

	require.Equal(t, 300, locateAll(t, c))
	require.Equal(t, 1+1+3, e.lookups)
	require.Same(t, known, c.regions.find(inTheMiddle))

	e.noRanges = true
	require.Equal(t, 300, locateAll(t, New(e, Config{Raw: true})))
}

func TestAReverseScanLooksRegionsUpTogether(t *testing.T) {
	const regions = 10_000
	for name, boundary := range map[string]func(int) []byte{
		"decimal": decimalKey,
		"hashed":  func(i int) []byte { return binary.BigEndian.AppendUint64(nil, math.MaxUint64/regions*uint64(i)) },
	} {
		e := newRegionsAt(regions, boundary)
		c := New(e, Config{Raw: true})
		var rest keyrange.Range
		for id := regions; id > 0; id-- {
			r, err := c.locateLast(t.Context(), rest)
			require.NoError(t, err)
			require.EqualValues(t, id, r.meta.Id)
			rest.End = r.Start
			if id == regions-1 {
				require.LessOrEqual(t, e.lookups, 3, "a short scan does not list the whole range")
			}
		}
		t.Logf("%s: %d lookups", name, e.lookups)
		require.Less(t, e.lookups, regions/25, name)
	}
}

func TestConcurrentLookUpsLoseNoRoute(t *testing.T) {
	e := newManyRegions(1000)
	c := New(e, Config{Raw: true})
	var all sync.WaitGroup
	for part := range slices.Chunk(e.regions, 250) {
		all.Go(func() {
			for _, found := range part {
				r, err := c.learn(found.Region, 0)
				assert.NoError(t, err)
				assert.Same(t, r, c.regions.find(r.Start))
			}
		})
	}
	all.Wait()
	require.Equal(t, 1000, c.regions.published.Load().Len())
}

func BenchmarkLearn100000Routes(b *testing.B) {
	e := newManyRegions(100_000)
	for b.Loop() {
		locateAll(b, New(e, Config{Raw: true}))
	}
}
