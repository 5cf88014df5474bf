package shoal

import (
	"iter"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// scanOf returns a scan of sorted keys.
func scanOf(keys ...string) func(Range, ...ScanOption) iter.Seq2[Row, error] {
	return func(r Range, options ...ScanOption) iter.Seq2[Row, error] {
		return func(yield func(Row, error) bool) {
			o, count := scanOptionsOf(options), 0
			order := slices.All(keys)
			if o.reverse {
				order = slices.Backward(keys)
			}
			for _, key := range order {
				if count < o.limit && keyrange.Range(r).Contains([]byte(key)) {
					count++
					yield(Row{Key: []byte(key)}, nil)
				}
			}
		}
	}
}

func TestACursorServesBothDirections(t *testing.T) {
	read := func(cursor string, n int, options ...ScanOption) (keys, next string) {
		rows, next, err := page(scanOf("a", "b", "c", "d", "e", "f"), Range{[]byte("b"), []byte("f")}, cursor, n, options)
		require.NoError(t, err)
		for _, row := range rows {
			keys += string(row.Key)
		}
		return keys, next
	}
	keys, middle := read("", 2, Limit(1))
	require.Equal(t, "bc", keys)
	keys, next := read(middle, 2)
	require.Equal(t, []string{"de", ""}, []string{keys, next}, "no empty page follows")
	keys, next = read(middle, 1, Reverse())
	require.Equal(t, "c", keys)
	keys, next = read(next, math.MaxInt, Reverse())
	require.Equal(t, []string{"b", ""}, []string{keys, next})
}

// FuzzCursor checks that no text, and no cursor with a valid checksum, leads out of a range.
func FuzzCursor(f *testing.F) {
	for _, text := range []string{"", "a", "b", "bb", "c", "AQ", cursorAt([]byte("bb")), cursorAt(nil)} {
		f.Add([]byte("b"), []byte("c"), text, false)
		f.Add([]byte(""), []byte("c"), text, true)
	}
	f.Fuzz(func(t *testing.T, start, end []byte, text string, reverse bool) {
		for _, cursor := range []string{text, cursorAt([]byte(text))} {
			ahead, err := Range{start, end}.from(cursor, reverse)
			if err != nil {
				require.ErrorIs(t, err, ErrInvalid)
				continue
			}
			within := keyrange.Range(ahead).Intersect(keyrange.Range{Start: start, End: end})
			require.Equal(t, keyrange.Range(ahead), within)
		}
	})
}
