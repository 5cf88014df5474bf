package config

import (
	"fmt"
	"strings"

	"github.com/shoal-kv/shoal/rpc"
)

// How a store divides its memory. This file is the only place that decides it.
//
// memory-usage-limit is for everything in the process. A third of it is for the cache of table blocks. The
// rest is for memtables, for the entries of the raft log, for requests and their answers, and for garbage
// that is not collected yet: the shares below add up to less than the rest. A key that the administrator has
// set keeps its size. Only the size of the cache changes the other shares.
//
// Each share limits one queue. Memory that no queue counts, such as the buffers of connections, shows in the
// memory in use: above HighWater the store rejects requests as busy (kv/node/memory.go).

const (
	// MinMemory is the memory that a process needs besides its caches. With less, the garbage collector would
	// run nearly all the time.
	MinMemory = 64 * MiB
	// minCache is the smallest cache of table blocks.
	minCache = MiB
	// assumedMemory is divided if there is no limit.
	assumedMemory = 4 * GiB
	// maxMemTable is the size of the data engine's memtables in a store with enough memory. Larger ones
	// save few further compactions, and a start after a crash must replay them.
	maxMemTable = 32 * MiB
	// MaxMemTables is the number of memtables that an engine may fill while it flushes; then writes wait.
	MaxMemTables = 8
)

// DivideMemory replaces each size that is 0 by its share of the memory.
func (c *Config) DivideMemory() {
	if cache := &c.Storage.BlockCache.Capacity; *cache == 0 {
		limit := c.memoryLimit()
		*cache = max(min(limit/3, limit-min(limit, MinMemory))/MiB*MiB, minCache)
	}
	rest, queues := c.besideCache(), &c.Raftstore.Queues
	for _, share := range []struct {
		size    *Size
		divisor Size
		most    Size
	}{
		{&queues.ProposalSize, 8, 128 * MiB},
		{&queues.LogSize, 16, 64 * MiB},
		{&queues.TransportSize, 16, 64 * MiB},
		{&c.Server.MaxStreamSize, 16, 64 * MiB},
		{&c.Server.MaxResponseSize, 8, 256 * MiB},
		{&c.CDC.SinkMemoryQuota, 16, 256 * MiB},
	} {
		if *share.size == 0 { // the largest entry must fit
			*share.size = max(min(rest/share.divisor, share.most)/MiB*MiB, c.Raftstore.RaftEntryMaxSize, MiB)
		}
	}
	if c.Server.MaxMessageSize == 0 { // the largest message of another store must fit
		c.Server.MaxMessageSize = min(max(rest/8/MiB*MiB, rpc.MaxMessage), GiB)
	}
}

// DivideMemoryAgain is DivideMemory for a running store, which keeps the sizes of its queues.
func (c *Config) DivideMemoryAgain(running *Config) {
	queues, before := &c.Raftstore.Queues, &running.Raftstore.Queues
	queues.ProposalSize, queues.LogSize, queues.TransportSize = before.ProposalSize, before.LogSize, before.TransportSize
	c.Server.MaxStreamSize, c.Server.MaxResponseSize = running.Server.MaxStreamSize, running.Server.MaxResponseSize
	c.Server.MaxMessageSize = running.Server.MaxMessageSize
	c.CDC.SinkMemoryQuota = running.CDC.SinkMemoryQuota
	c.DivideMemory()
}

// MemTables returns the sizes of the memtables of the two engines. All memtables that the engines may fill
// together use a quarter of the memory besides the cache. The raft log needs smaller ones, because most
// entries are deleted soon, and each memtable has a log file of about its size on disk.
func (c *Config) MemTables() (raftLog, state Size) {
	state = max(min(c.besideCache()/(6*MaxMemTables), maxMemTable), MiB)
	return max(state/2, MiB), state
}

// TxnCache returns the memory for the locks and newest versions that leaders keep beside the engine.
func (c *Config) TxnCache() Size { return min(c.besideCache()/32, 64*MiB) }

// NewestCache returns the memory for the newest changes of the keys that scans read.
func (c *Config) NewestCache() Size { return min(c.besideCache()/32, 64*MiB) }

// ReceiveWindow returns the bytes that one stream may send before the store has read them. A snapshot, and
// the raft messages of one store, move at most that much in a round trip: the default rate of snapshots needs
// 8 MiB at 60 ms. The window is a small share, because each client that floods the store can fill one.
func (c *Config) ReceiveWindow() Size { return min(c.besideCache()/256, 16*MiB) }

// LocksInMemory returns the memory for pessimistic locks that are not written through raft; 0 if all are.
func (c *Config) LocksInMemory() Size {
	if !c.PessimisticTxn.InMemory {
		return 0
	}
	return min(c.besideCache()/128, 8*MiB)
}

// HighWater returns the memory in use above which the store rejects requests. The memory between it and the
// limit is for garbage.
func (c *Config) HighWater() Size { return c.memoryLimit() - min(c.memoryLimit(), c.besideCache()/5) }

func (c *Config) memoryLimit() Size {
	if c.MemoryUsageLimit == 0 {
		return assumedMemory
	}
	return c.MemoryUsageLimit
}

// besideCache returns the memory for everything except the cache of table blocks.
func (c *Config) besideCache() Size {
	limit := c.memoryLimit()
	return max(limit-min(limit, c.Storage.BlockCache.Capacity), MinMemory)
}

// MemoryError means that memory-usage-limit is too small for the sizes that were set.
type MemoryError struct {
	Limit, Least Size
	// Keys are the keys whose sizes do not fit; none if the limit is too small for any store.
	Keys []string
}

func (e *MemoryError) Error() string {
	text := fmt.Sprintf("memory-usage-limit is %v; it must be at least %v", e.Limit, e.Least)
	if len(e.Keys) > 0 {
		text += fmt.Sprintf(", which is %v beside %s", MinMemory, strings.Join(e.Keys, " and "))
	}
	return text + ", or 0 for a share of the machine's memory"
}

// checkMemory returns a *MemoryError if the caches that were set do not fit the limit. Queues need no check:
// they are seldom full, and the store rejects requests before all queues together use too much.
func (c *Config) checkMemory() error {
	e := &MemoryError{Limit: c.MemoryUsageLimit}
	e.Least, e.Keys = c.leastMemory()
	if e.Limit == 0 || e.Limit >= e.Least {
		return nil
	}
	return e
}

// leastMemory returns the smallest limit for the sizes that are set, and the keys of these sizes.
func (c *Config) leastMemory() (least Size, keys []string) {
	if cache := c.Storage.BlockCache.Capacity; cache > 0 {
		return MinMemory + cache, []string{"storage.block-cache.capacity"}
	}
	return MinMemory + minCache, nil
}
