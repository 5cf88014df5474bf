package backup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// A state has the rows of a full backup, an incremental one and a log in order, with any size of windows.
func TestStateMergesTheLogInWindows(t *testing.T) {
	chain := mustOpen(t, samples+"transactional", samples+"transactional-later")
	model := make(map[string]string)
	for _, m := range chain {
		for i := range m.Files {
			require.NoError(t, m.readFile(t.Context(), &m.Files[i], func(row Row) error {
				if model[string(row.Key)] = string(row.Value); row.Delete {
					delete(model, string(row.Key))
				}
				return nil
			}))
		}
	}
	saved, random, l := slices.Sorted(maps.Keys(model)), rand.New(rand.NewPCG(1, 2)), newLog(t)
	l.m.Timestamp = chain[1].Timestamp
	until, changes := l.m.Timestamp+100, []*cdcpb.Event_Row(nil)
	for ts := l.m.Timestamp + 1; ts < until+20; ts++ {
		key := []string{"", "\xff", saved[random.IntN(len(saved))]}[min(2, random.IntN(8))] + []string{"", "0"}[random.IntN(2)]
		change := put(key, ts)
		if changes = append(changes, change); random.IntN(3) == 0 {
			change.OpType = cdcpb.Event_Row_DELETE
		}
		if ts <= until && change.OpType == cdcpb.Event_Row_DELETE {
			delete(model, key)
		} else if ts <= until {
			model[key] = string(change.Value)
		}
	}
	l.chunk("a", l.m.Timestamp, 1, until+20, changes...)
	state, err := OpenState(t.Context(), chain, Selection{}, RestoreOptions{Changes: l.open(), Until: until})
	require.NoError(t, err)
	for _, state.windowBytes = range []int{0, 5 * changeCost, windowBytes} {
		for _, keys := range []keyrange.Range{{}, {Start: []byte(saved[1]), End: []byte(saved[len(saved)-1])}} {
			var want, got []string
			for _, key := range slices.Sorted(maps.Keys(model)) {
				if keys.Contains([]byte(key)) {
					want = append(want, fmt.Sprintf("%q=%q", key, model[key]))
				}
			}
			require.NoError(t, state.Rows(t.Context(), keys, func(key, value []byte) error {
				got = append(got, fmt.Sprintf("%q=%q", key, value))
				return nil
			}))
			require.Equal(t, want, got, "windows of %d bytes", state.windowBytes)
		}
	}
	_, err = OpenState(t.Context(), chain, Selection{Keyspace: "shop"}, RestoreOptions{})
	require.ErrorContains(t, err, "the backup has no keyspaces")
}
