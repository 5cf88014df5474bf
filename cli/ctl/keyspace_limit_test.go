package ctl

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A mistyped limit must neither remove the limit nor set another one.
func TestTheValuesOfLimits(t *testing.T) {
	var got *uint64
	for word, want := range map[string]uint64{"0": 0, "0GiB": 0, "1000": 1000, "1.5KiB": 1536, "100GiB": 100 << 30} {
		require.NoError(t, limitFlag{&got, true}.Set(word), word)
		require.Equal(t, want, *got, word)
	}
	for printed, want := range map[string]uint64{rate(50 << 20): 50 << 20, bytesSize(1536): 1536, "7 requests/s": 7} {
		require.NoError(t, limitFlag{&got, true}.Set(printed), printed)
		require.Equal(t, want, *got, printed)
	}
	for _, word := range []string{"", "-1", "-1GiB", "0.5", "ten", "10 apples", "99999999PiB", "NaN", "Inf"} {
		require.ErrorContains(t, limitFlag{&got, true}.Set(word), "it must be a size", word)
	}
	require.ErrorContains(t, limitFlag{&got, false}.Set("5k"), "it must be a whole number")
}
