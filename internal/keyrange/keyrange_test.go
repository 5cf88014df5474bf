package keyrange

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrefixEnd(t *testing.T) {
	for prefix, want := range map[string]string{"a": "b", "a\xff": "b", "\x00": "\x01", "\xff\xff": "", "ab": "ac"} {
		require.Equal(t, want, string(Prefix([]byte(prefix)).End))
	}
}

func TestOverlaps(t *testing.T) {
	between := func(start, end string) Range { return Range{[]byte(start), []byte(end)} }
	for _, tc := range []struct {
		other Range
		want  bool
	}{
		{between("a", "b"), false},
		{between("a", "c"), true},
		{between("c", ""), true},
		{between("d", ""), false},
		{Range{}, true},
	} {
		require.Equal(t, tc.want, between("b", "d").Overlaps(tc.other), "%q", tc.other)
		require.Equal(t, tc.want, tc.other.Overlaps(between("b", "d")), "%q", tc.other)
	}
}
