package ctl

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDays(t *testing.T) {
	for word, want := range map[string]time.Duration{"7d": 7 * oneDay, "1d12h": 36 * time.Hour, "90s": 90 * time.Second} {
		var d days
		require.NoError(t, d.Set(word))
		require.EqualValues(t, want, d)
	}
	for _, word := range []string{"", "7", "d", "-1d", "1d-1h", "1.5d", "99999d"} {
		require.Error(t, new(days).Set(word), word)
	}
}
