package backup

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/lease"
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

// bind returns the change with which a commit gives a deadline to a key, as package lease stores it.
func bind(key string, ts, deadline uint64) *cdcpb.Event_Row {
	row := put(string(lease.BindingKey([]byte(key))), ts)
	row.Value, _ = binary.Append(nil, binary.BigEndian, []uint64{ts, 0, deadline})
	row.Value = slices.Concat(row.Value, lease.Digest([]byte("value")), []byte(key))
	return row
}

func stateOfChanges(t *testing.T, changes func(from uint64) []*cdcpb.Event_Row) *State {
	chain, l := mustOpen(t, samples+"transactional"), newLog(t)
	l.m.Timestamp = chain[0].Timestamp
	until := l.m.Timestamp + 1e6
	l.chunk("a", l.m.Timestamp, 1, until, changes(l.m.Timestamp+1)...)
	state, err := OpenState(t.Context(), chain, Selection{Prefix: []byte("a/")}, RestoreOptions{Changes: l.open(), Until: until})
	require.NoError(t, err)
	t.Cleanup(state.Close)
	return state
}

// A state has the expiries that the restore of its prefix finds in memory, also in a second comparison.
func TestStateSortsTheExpiries(t *testing.T) {
	const keys = 200
	random := rand.New(rand.NewPCG(1, 2))
	state := stateOfChanges(t, func(from uint64) (changes []*cdcpb.Event_Row) {
		for ts := from; ts < from+3*keys; ts++ {
			key := fmt.Sprintf("%c/%03d", "aab"[random.IntN(3)], random.IntN(keys))
			binding := bind(key, ts, ts+1)
			if random.IntN(5) == 0 {
				binding.OpType = cdcpb.Event_Row_DELETE
			}
			if changes = append(changes, put(key, ts)); random.IntN(4) > 0 { // otherwise the put outdates the binding
				changes = append(changes, binding)
			}
		}
		return changes
	})
	saved, err := state.readBindings(t.Context())
	require.NoError(t, err)
	for _, state.sortBytes = range []int{2000, sortBytes} {
		var rows []keyclient.Row
		want, got := make(map[string]lease.Expiry), make(map[string]lease.Expiry)
		for i := 0; i < keys; i += 1 + random.IntN(2) {
			row := keyclient.Row{Key: fmt.Appendf(nil, "a/%03d", i), Value: []byte("value")}
			if i%9 == 0 {
				row.Value = []byte("another")
			}
			if _, deadline := saved.Expiry(row.Key, row.Value); deadline != 0 {
				want[string(row.Key)] = lease.Expiry{Deadline: deadline}
			}
			rows = append(rows, row)
		}
		for some := range slices.Chunk(rows, 7) {
			ends, err := state.Expiries(t.Context(), some)
			require.NoError(t, err)
			maps.Copy(got, ends)
		}
		require.Greater(t, len(want), keys/5)
		require.Equal(t, want, got)
	}
}

func TestStateKeepsNoMemoryForEachTTL(t *testing.T) {
	const keys = 50_000
	state := stateOfChanges(t, func(from uint64) (changes []*cdcpb.Event_Row) {
		for i := range keys {
			changes = append(changes, bind(fmt.Sprint("a/", i), from, 7))
		}
		return changes
	})
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := heap()
	ends, err := state.Expiries(t.Context(), []keyclient.Row{{Key: []byte("a/1"), Value: []byte("value")}})
	require.NoError(t, err)
	require.Equal(t, map[string]lease.Expiry{"a/1": {Deadline: 7}}, ends)
	require.Less(t, heap()-before, int64(keys*10))
}
