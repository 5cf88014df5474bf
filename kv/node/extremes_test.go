package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore"
)

// The parts of a store get limits with which they can work, also from the most extreme valid settings.
func TestExtremeSettings(t *testing.T) {
	for _, text := range []string{
		`cdc.sink-memory-quota = "1B"`,
		`cdc.sink-memory-quota = "1MiB"`,
		`cdc.sink-memory-quota = "1TiB"`,
		`memory-usage-limit = "65MiB"`,
		`memory-usage-limit = "1000PiB"`,
		"memory-usage-limit = '65MiB'\nraftstore.raft-entry-max-size = '1KiB'",
		"[raftstore]\nraft-base-tick-interval = '1ms'\nraft-store-max-leader-lease = '0s'",
		"[raftstore]\nraft-base-tick-interval = '3s'\nconsistency-check-interval = '1s'",
	} {
		c := config.Default()
		require.NoError(t, c.Decode(text), text)
		require.NoError(t, c.Validate(), text)
		c.DivideMemory()

		l := (&Node{cfg: c}).feedLimits()
		require.Positive(t, l.Page, text)
		require.LessOrEqual(t, l.Stream/2+l.Page, l.Memory/4*3, "a stream's pages fit into the queues: %s", text)

		m := raftstore.MachineConfig(c, 1, 1)
		for _, ticks := range []int{int(m.HashTicks), m.LogGC.Ticks, m.RegionHeartbeatTicks, m.Split.CheckTicks} {
			require.Positive(t, ticks, text)
		}
	}
}
