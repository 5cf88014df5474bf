package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/raft"
)

// A hang is detected only if a worker does the same piece of work at every tick up to the limit.
func TestHangIsOnePieceOfWork(t *testing.T) {
	s := &stallWatch{round: &round{cfg: Config{StallTicks: 3}}}
	see := func(writing, applying Instant) raft.Stall {
		s.watchWorkers(Tick{Writing: writing, Applying: applying})
		return s.ofStore()
	}
	for i := range 10 {
		require.Equal(t, raft.StallNone, see(Instant(i+1), Instant(2*i+1)), "busy workers")
	}
	for range 3 {
		require.Equal(t, raft.StallNone, see(77, 0))
	}
	require.Equal(t, raft.StallWrite, see(77, 5))
	require.Equal(t, raft.StallNone, see(78, 5), "it goes on")
	require.Equal(t, raft.StallNone, see(0, 5))
	require.Equal(t, raft.StallApply, see(0, 5))
	require.Equal(t, raft.StallNone, see(0, 0))
	s.cfg.StallTicks = 0
	for range 10 {
		require.Equal(t, raft.StallNone, see(9, 9))
	}
}
