package wait

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPauses(t *testing.T) {
	b := Backoff{First: 2, Longest: 5}
	require.Equal(t, []time.Duration{2, 4, 5, 5}, []time.Duration{b.Next(), b.Next(), b.Next(), b.Next()})
	b.Reset()
	require.EqualValues(t, 2, b.Next())
	ctx, cancel := context.WithCancel(t.Context())
	require.True(t, b.Sleep(ctx))
	cancel()
	require.False(t, Sleep(ctx, time.Hour))
	require.False(t, Sleep(ctx, 0))
}
