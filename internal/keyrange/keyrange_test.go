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

func TestCommonPrefix(t *testing.T) {
	for bounds, want := range map[[2]string]string{
		{"", ""}: "", {"a", ""}: "", {"\xffa", ""}: "\xff", {"", "b"}: "", {"a", "a\x00"}: "a", {"ab", "ac"}: "ab",
		{"abx", "ac"}: "ab", {"ab", "ad"}: "a", {"ab", "ac\x00"}: "a", {"a\xff\xff", "b"}: "a\xff\xff",
	} {
		require.Equal(t, want, string(Range{[]byte(bounds[0]), []byte(bounds[1])}.CommonPrefix()), "%q", bounds)
	}
}
