//go:build e2e

package txn

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/kv"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// Iterators return each key once, in order, in both directions: over ten regions, with pages of two keys, and
// with deleted, rolled-back and locked keys in between.
func iteratorsOverRegions(t *testing.T, c *process.Cluster) {
	client, ctx := connect(t, c)
	name := func(i int) string { return fmt.Sprintf("k%02d", i) }
	pairs, dead, splits := map[string]string{}, map[string]string{}, [][]byte(nil)
	for i := range 40 {
		pairs[name(i)] = "1"
		if i%4 == 3 {
			dead[name(i)] = "2"
			splits = append(splits, []byte(name(i)))
		}
	}
	write(t, client, pairs)
	_, err := client.SplitRegions(ctx, splits[:9], false, nil)
	require.NoError(t, err)
	gone := begin(t, client)
	for i := 0; i < 40; i += 4 {
		require.NoError(t, gone.Delete([]byte(name(i))))
		delete(pairs, name(i))
	}
	require.NoError(t, gone.Commit(ctx))
	die(t, client, false, dead)

	var want []string
	for key := range pairs {
		want = append(want, key)
	}
	slices.Sort(want)
	txn := begin(t, client)
	txn.GetSnapshot().SetScanBatchSize(2)
	forward, err := txn.Iter([]byte("k"), []byte("l"))
	require.NoError(t, err)
	require.Equal(t, want, drain(t, forward))
	part, err := txn.Iter([]byte(want[3]), []byte(want[20]))
	require.NoError(t, err)
	require.Equal(t, want[3:20], drain(t, part))

	backward, err := txn.IterReverse([]byte("l"), []byte("k"))
	require.NoError(t, err)
	got := drain(t, backward)
	slices.Reverse(got)
	require.Equal(t, want, got)
}

// drain returns an iterator's keys, whose values must be "1".
func drain(t *testing.T, it interface {
	Valid() bool
	Key() []byte
	Value() []byte
	Next() error
	Close()
},
) (keys []string) {
	t.Helper()
	defer it.Close()
	for it.Valid() {
		keys = append(keys, string(it.Key()))
		require.Equal(t, "1", string(it.Value()))
		require.NoError(t, it.Next())
	}
	return keys
}

// A stale read on any replica sees the state at its timestamp, however recent that is.
func staleReads(t *testing.T, c *process.Cluster) {
	client, ctx := connect(t, c)
	for _, value := range []string{"1", "2", "3"} {
		write(t, client, map[string]string{"stale": value})
		ts, err := client.GetTimestamp(ctx)
		require.NoError(t, err)
		write(t, client, map[string]string{"stale": "later"})
		old := client.GetSnapshot(ts)
		old.SetReplicaRead(kv.ReplicaReadMixed)
		old.SetIsStalenessReadOnly(true)
		got, err := old.Get(ctx, []byte("stale"))
		require.NoError(t, err)
		require.Equal(t, value, string(got.Value))
	}
}
