package ctl

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// emptyKeyLast has one page, which ends with the empty key.
type emptyKeyLast struct{ records }

func (emptyKeyLast) page(context.Context, *pages, int) (keys, values [][]byte, _ error) {
	return [][]byte{[]byte("a"), {}}, make([][]byte, 2), nil
}

func TestAReverseScanEndsAtTheEmptyKey(t *testing.T) {
	p := pages{records: emptyKeyLast{}, reverse: true}
	_, _, err := p.next(t.Context(), 2)
	require.NoError(t, err)
	require.True(t, p.done, "the next page would begin at the end of all keys")
}

func TestPagesFollowTheRows(t *testing.T) {
	large := make([]byte, 8*pageBytes)
	for _, tc := range []struct{ rows, got, valueBytes, want int }{
		{firstPage, firstPage, 10, 2 * firstPage}, // grows slowly, because the next rows may be larger
		{longestPage, longestPage, 10, longestPage},
		{longestPage, longestPage, pageBytes / 4, 3},
		{longestPage, 1, 8 * pageBytes, 1},
		{firstPage, 0, 0, firstPage}, // an empty page changes nothing
	} {
		p := pages{rows: tc.rows}
		keys, values := make([][]byte, tc.got), make([][]byte, tc.got)
		for i := range keys {
			keys[i], values[i] = []byte("k"), large[:tc.valueBytes]
		}
		p.learn(keys, values)
		require.Equal(t, tc.want, p.rows)
	}
}
