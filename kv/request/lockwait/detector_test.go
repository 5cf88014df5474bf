package lockwait

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func edge(txn, owner uint64, key string) Edge {
	return Edge{Txn: txn, Owner: owner, Key: []byte(key), Tag: []byte("tag " + key)}
}

// The last wait of a cycle is that of the victim, and the first one that of the transaction for which the
// victim waits.
func TestCycles(t *testing.T) {
	for name, tc := range map[string]struct{ waits, want []Edge }{
		"of two": {[]Edge{edge(1, 2, "b"), edge(2, 1, "a")}, []Edge{edge(1, 2, "b"), edge(2, 1, "a")}},
		"of four": {
			[]Edge{edge(3, 4, "d"), edge(1, 2, "b"), edge(2, 3, "c"), edge(4, 1, "a")},
			[]Edge{edge(1, 2, "b"), edge(2, 3, "c"), edge(3, 4, "d"), edge(4, 1, "a")},
		},
		"with waits for several": {
			[]Edge{edge(1, 7, "x"), edge(1, 8, "y"), edge(8, 9, "z"), edge(1, 2, "b"), edge(2, 1, "a")},
			[]Edge{edge(1, 2, "b"), edge(2, 1, "a")},
		},
		"none, but one owner": {[]Edge{edge(1, 3, "c"), edge(2, 3, "c"), edge(4, 3, "c"), edge(5, 4, "d")}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			d := &Detector{}
			for _, e := range tc.waits[:len(tc.waits)-1] {
				require.Nil(t, d.Wait(e, 0))
			}
			require.Equal(t, tc.want, d.Wait(tc.waits[len(tc.waits)-1], 0))
		})
	}
}

// The detector does not record the wait that it rejects, so a later wait of the other transaction closes no
// cycle.
func TestVictimLeavesNoEdge(t *testing.T) {
	d := &Detector{}
	require.Nil(t, d.Wait(edge(1, 2, "b"), 0))
	require.NotNil(t, d.Wait(edge(2, 1, "a"), 0))
	d.Done(edge(1, 2, "b"))
	require.Nil(t, d.Wait(edge(1, 2, "b"), 0))
}

func TestEdgesExpire(t *testing.T) {
	d := &Detector{}
	require.Nil(t, d.Wait(edge(1, 2, "b"), 0))
	require.NotNil(t, d.Wait(edge(2, 1, "a"), MaxWait-1))
	require.Nil(t, d.Wait(edge(2, 1, "a"), MaxWait))
	require.Equal(t, 1, d.size)
	require.Len(t, d.waits, 1)
}

// This test compares the detector with a list of edges: it finds a cycle exactly when there is one, and each
// edge of the cycle is a wait that has not ended.
func TestDetectorModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d, now := &Detector{}, time.Duration(0)
		var model []timedEdge
		reaches := func(from, to uint64) bool {
			seen := map[uint64]bool{from: true}
			for again := true; again; {
				again = false
				for _, e := range model {
					if e.until > now && seen[e.Txn] && !seen[e.Owner] {
						seen[e.Owner], again = true, true
					}
				}
			}
			return seen[to]
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			now += time.Duration(rapid.IntRange(0, 300).Draw(t, "ms")) * time.Millisecond
			if len(model) > 0 && rapid.IntRange(0, 3).Draw(t, "what") == 0 {
				at := rapid.IntRange(0, len(model)-1).Draw(t, "which")
				d.Done(model[at].Edge)
				model = slices.Delete(model, at, at+1)
				continue
			}
			txn := rapid.Uint64Range(1, 7).Draw(t, "txn")
			e := edge(txn, 1+(txn+rapid.Uint64Range(0, 5).Draw(t, "owner"))%7,
				rapid.SampledFrom([]string{"a", "b"}).Draw(t, "key"))
			exists := reaches(e.Owner, e.Txn)
			cycle := d.Wait(e, now)
			require.Equal(t, exists, cycle != nil)
			if cycle == nil {
				model = slices.DeleteFunc(model, func(m timedEdge) bool { return m.same(e) })
				model = append(model, timedEdge{Edge: e, until: now + MaxWait})
				continue
			}
			require.Equal(t, e, cycle[len(cycle)-1])
			at := e.Owner
			for _, part := range cycle {
				require.Equal(t, at, part.Txn)
				at = part.Owner
			}
			for _, part := range cycle[:len(cycle)-1] {
				require.True(t, slices.ContainsFunc(model, func(m timedEdge) bool { return m.same(part) && m.until > now }))
			}
		}
	})
}

// Waits in different keyspaces form no cycle. Without keyspaces, the same keys are ordinary ones.
func TestKeyspacesHaveTheirOwnCycles(t *testing.T) {
	const bank, shop = "x\x00\x00\x01", "x\x00\x00\x02"
	d := &Detector{Keyspaces: func() bool { return true }}
	require.Nil(t, d.Wait(edge(1, 2, bank+"a"), 0))
	require.Nil(t, d.Wait(edge(2, 1, shop+"a"), 0))
	require.Equal(t, []Edge{edge(2, 1, shop+"a"), edge(1, 2, shop+"b")}, d.Wait(edge(1, 2, shop+"b"), 0))
	d = &Detector{}
	require.Nil(t, d.Wait(edge(1, 2, bank+"a"), 0))
	require.NotNil(t, d.Wait(edge(2, 1, shop+"a"), 0))
}
