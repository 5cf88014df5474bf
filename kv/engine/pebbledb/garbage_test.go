package pebbledb

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// A little garbage in a table of a high level does not cause a rewrite of all tables below it.
func TestWideTableDoesNotRewriteTheEngine(t *testing.T) {
	const tableBytes = 64 << 20
	over := func(level int, from, to byte, size uint64) *table {
		keys := keyrange.Range{Start: []byte{from}, End: []byte{to}}
		return &table{Range: keys, level: level, bytes: size, fileBytes: size}
	}
	wide, narrow := over(0, 0, 100, 8<<20), over(0, 0, 2, 8<<20)
	all := levels{{wide, narrow}, nil}
	for i := range byte(100) {
		all[1] = append(all[1], over(1, i, i+1, tableBytes))
	}
	g := garbage{wide: 6 << 20, narrow: 5 << 20}
	require.Equal(t, []*table{narrow}, g.doomed(all, maxGarbage, leastGarbage))

	wide.cut = true
	require.Contains(t, g.doomed(all, maxGarbage, leastGarbage), wide, "it blocks the rewrites of blob files")

	wide.cut = false
	for _, below := range all[1] {
		g[below] = tableBytes / 2
	}
	require.Contains(t, g.doomed(all, maxGarbage, leastGarbage), wide, "the tables below have much garbage too")
}
