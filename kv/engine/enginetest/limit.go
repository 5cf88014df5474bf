package enginetest

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
)

// An iterator whose limit advances key by key returns each key once, and as soon as the limit allows it.
func testIteratorLimits(t *testing.T, f *fixture) {
	var all []string
	living := map[string]bool{}
	for i := range 100 {
		key := fmt.Sprintf("%03d", i)
		all, living[key] = append(all, key), i%10 > 2 && i%10 < 8
		put(t, f.e, engine.Lock, key, "of "+key)
		if !living[key] {
			write(t, f.e, false, func(b engine.Batch) { b.Delete(engine.Lock, []byte(key)) })
		}
	}
	s := f.e.NewSnapshot()
	it, err := s.NewIterator(engine.Lock, engine.IterOptions{})
	require.NoError(t, err)
	defer closeAll(t, it, s)
	walk := func(seek func([]byte) bool, step func() bool, suffix string) {
		it.SetLimit([]byte(all[0] + suffix))
		found, used := seek(nil), false
		for _, key := range all {
			it.SetLimit([]byte(key + suffix))
			if used || !found && it.AtLimit() {
				found = step()
			}
			used = found && string(it.Key()) == key
			require.Equal(t, living[key], used, key)
			if used {
				require.Equal(t, "of "+key, string(it.Value()))
			}
		}
		it.SetLimit(nil)
		require.False(t, it.AtLimit() && step())
		require.False(t, it.AtLimit())
	}
	walk(it.SeekGE, it.Next, "\x00")
	slices.Reverse(all)
	walk(it.SeekLT, it.Prev, "")

	for _, key := range slices.Concat(all, slices.Sorted(slices.Values(all))) { // a seek after any stop
		it.SetLimit([]byte(key + "\x00"))
		require.Equal(t, living[key], it.SeekGE([]byte(key)) && string(it.Key()) == key, key)
	}
}

// An iterator with KeyByKey returns all records of a key from a timestamp on, after any earlier seek.
func testKeyByKey(t *testing.T, f *fixture) {
	key := func(i int) []byte { return keys.EncodeBytes(nil, bytes.Repeat([]byte("k"), i)) }
	for i := range 20 {
		for ts := range uint64(i % 5) {
			put(t, f.e, engine.Write, string(keys.Version(key(i), 1+ts)), "v")
		}
	}
	s := f.e.NewSnapshot()
	it, err := s.NewIterator(engine.Write, engine.IterOptions{KeyByKey: true})
	require.NoError(t, err)
	defer closeAll(t, it, s)
	for round := range 40 {
		i, found := round/2*7%20, 0
		it.SetLimit(keys.Version(key(i), 0))
		for ok := it.SeekGE(keys.Version(key(i), 3)); ok && bytes.HasPrefix(it.Key(), key(i)); ok = it.Next() {
			found++
		}
		require.Equal(t, min(3, i%5), found, i)
	}
}
