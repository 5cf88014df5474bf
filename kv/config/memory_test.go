package config

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// sizes returns how a store with this configuration divides its memory, in MiB.
func sizes(c *Config) string {
	c.DivideMemory()
	q := &c.Raftstore.Queues
	raftLog, state := c.MemTables()
	return fmt.Sprintf("cache %d memtables %d %d entries %d proposals %d log %d transport %d stream %d response %d high water %d",
		c.Storage.BlockCache.Capacity/MiB, raftLog/MiB, state/MiB, c.Raftstore.EntryMemory()/MiB, q.ProposalSize/MiB,
		q.LogSize/MiB, q.TransportSize/MiB, c.Server.MaxStreamSize/MiB, c.Server.MaxResponseSize/MiB, c.HighWater()/MiB)
}

func TestMemoryIsDivided(t *testing.T) {
	for _, tc := range []struct{ text, want string }{
		{
			``, // no limit is known
			"cache 1365 memtables 16 32 entries 192 proposals 128 log 64 transport 64 stream 64 response 256 high water 3549",
		},
		{
			`memory-usage-limit = "48GB"`,
			"cache 16384 memtables 16 32 entries 192 proposals 128 log 64 transport 64 stream 64 response 256 high water 42598",
		},
		{
			`memory-usage-limit = "512MB"`,
			"cache 170 memtables 3 7 entries 63 proposals 42 log 21 transport 21 stream 21 response 42 high water 443",
		},
		{
			`memory-usage-limit = "65MB"`, // the smallest one; the largest entry fits into each queue
			"cache 1 memtables 1 1 entries 16 proposals 8 log 8 transport 8 stream 8 response 8 high water 52",
		},
		{
			"memory-usage-limit = \"512MB\"\n[storage.block-cache]\ncapacity = \"448MB\"", // the others share the rest
			"cache 448 memtables 1 1 entries 16 proposals 8 log 8 transport 8 stream 8 response 8 high water 499",
		},
		{
			"memory-usage-limit = \"512MB\"\n[raftstore.queues]\nlog-size = \"100MB\"\n[server]\nmax-response-size = \"300MB\"",
			"cache 170 memtables 3 7 entries 142 proposals 42 log 100 transport 21 stream 21 response 300 high water 443",
		},
		{
			"memory-usage-limit = \"512MB\"\n[raftstore]\nraft-entry-max-size = \"32MB\"",
			"cache 170 memtables 3 7 entries 74 proposals 42 log 32 transport 32 stream 32 response 42 high water 443",
		},
	} {
		c := Default()
		require.NoError(t, c.Decode(tc.text))
		require.NoError(t, c.Validate(), tc.text)
		require.Equal(t, tc.want, sizes(c), tc.text)
		require.Equal(t, tc.want, sizes(c), "a second division changes nothing")
		require.NoError(t, c.Validate(), "what was divided is valid")
	}
}

// The memtables that the engines may fill, the queues and the cache fit together below HighWater, whatever
// the limit.
func TestSharesFitTheLimit(t *testing.T) {
	for limit := 256 * MiB; limit < 1024*GiB; limit += limit / 7 {
		c := Default()
		c.MemoryUsageLimit = limit
		c.DivideMemory()
		raftLog, state := c.MemTables()
		sum := c.Storage.BlockCache.Capacity + MaxMemTables*(raftLog+state) + c.Raftstore.EntryMemory() +
			c.Server.MaxResponseSize
		require.LessOrEqual(t, sum, c.HighWater(), limit)
	}
}

func TestImpossibleMemory(t *testing.T) {
	c := Default()
	require.NoError(t, c.Decode("memory-usage-limit = \"1GB\"\n[storage.block-cache]\ncapacity = \"1000MB\"\n"))
	err := c.Validate()
	require.ErrorContains(t, err, "memory-usage-limit is 1GiB; it must be at least 1064MiB, "+
		"which is 64MiB beside storage.block-cache.capacity")
	var impossible *MemoryError
	require.True(t, errors.As(err, &impossible))
	require.Equal(t, []string{"storage.block-cache.capacity"}, impossible.Keys)

	// Without a limit in the configuration, the computed one is large enough for the sizes that were set.
	c.MemoryUsageLimit = 0
	require.NoError(t, c.Validate())
	c.LimitMemory(1 << 20)
	require.Equal(t, 1064*MiB, c.MemoryUsageLimit)
}
