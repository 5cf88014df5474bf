package meta

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWhenAFollowerGivesUpItsLeader(t *testing.T) {
	well := sight{leader: 1, connected: true, heard: true}
	silent := sight{leader: 1, connected: true}
	var s suspicion
	stays := func(ticks int, now sight) {
		t.Helper()
		for range ticks {
			require.Empty(t, s.next(now))
		}
	}
	stays(3*silentTicks, sight{}) // this member leads, or knows no leader
	stays(3*silentTicks, well)
	stays(silentTicks-1, silent)
	stays(1, well)
	stays(3*silentTicks, sight{leader: 1, connected: true, stalls: true})
	stays(silentTicks-1, silent)
	stays(silentTicks, sight{leader: 2, connected: true}) // each leader gets the whole time
	require.Contains(t, s.next(sight{leader: 2, connected: true}), "silent")

	stays(2, sight{leader: 1, heard: true}) // a connection that is not open yet has not broken
	stays(1, well)
	require.Contains(t, s.next(sight{leader: 1, heard: true}), "broken")
}
