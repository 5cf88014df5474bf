package spool

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAlternatingCausesAreLoggedOnceAMinute(t *testing.T) {
	var w warnings
	for now := time.Duration(0); now < 3*repeatAfter; now += time.Second {
		for _, cause := range []string{"no timestamp", "no hand-over"} {
			require.Equal(t, now%repeatAfter == 0, w.admit(cause, now), "%s at %s", cause, now)
		}
	}
}

func TestEverNewCausesAreLimited(t *testing.T) {
	var w warnings
	for i := range 2 * maxCauses {
		require.Equal(t, i < maxCauses, w.admit(strconv.Itoa(i), 0))
	}
}
