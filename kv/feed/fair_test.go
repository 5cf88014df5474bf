package feed

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOneClientCannotTakeAllPlacesOfStartingFeeds(t *testing.T) {
	r := newRig(t, func(l *Limits) { l.Waiting = 4 })
	r.holds = true
	for request := range uint64(10) {
		r.register(1, request)
	}
	require.Equal(t, 4, r.m.starting)
	r.m.Open(r.now, 2)
	r.m.Register(r.now, &Request{Stream: 2, RegionID: 1, RequestID: 1, Version: 1, Checkpoint: 5}, r.view(1), 0)
	require.Equal(t, 5, r.m.starting)
}
