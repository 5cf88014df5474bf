package config

// Coprocessor limits the size of regions. TiKV has these keys under this name.
type Coprocessor struct {
	// RegionMaxSize is the size from which on a region is split. Old versions of keys count half.
	RegionMaxSize Size `toml:"region-max-size"`
	// RegionSplitSize is the approximate size of the parts; at most RegionMaxSize. The default falls to two
	// thirds of a smaller RegionMaxSize.
	RegionSplitSize Size `toml:"region-split-size"`
	// RegionMaxKeys is the number of keys from which on a region is split.
	RegionMaxKeys uint64 `toml:"region-max-keys"`
	// RegionSplitKeys is the approximate number of keys in each part; at most RegionMaxKeys. The default falls
	// to two thirds of a smaller RegionMaxKeys.
	RegionSplitKeys uint64 `toml:"region-split-keys"`
	// BatchSplitLimit is the maximum number of new regions that one split makes.
	BatchSplitLimit int `toml:"batch-split-limit"`
}

func defaultCoprocessor() Coprocessor {
	return Coprocessor{
		RegionMaxSize: 384 * MiB, RegionSplitSize: 256 * MiB, RegionMaxKeys: 3_840_000, RegionSplitKeys: 2_560_000,
		BatchSplitLimit: 10,
	}
}

// Parts returns the size and the number of keys of the parts into which a region is split.
func (c *Coprocessor) Parts() (size Size, keys uint64) {
	size, keys = c.RegionSplitSize, c.RegionSplitKeys
	if size == defaultCoprocessor().RegionSplitSize {
		size = min(size, 2*c.RegionMaxSize/3)
	}
	if keys == defaultCoprocessor().RegionSplitKeys {
		keys = min(keys, 2*c.RegionMaxKeys/3)
	}
	return size, keys
}

func (c *Coprocessor) validate(p *Problems) {
	size, keys := c.Parts()
	between(p, "coprocessor.region-max-size", c.RegionMaxSize, 64, 64*GiB)
	between(p, "coprocessor.region-split-size", size, 32, c.RegionMaxSize)
	between(p, "coprocessor.region-max-keys", c.RegionMaxKeys, 2, 1<<40)
	between(p, "coprocessor.region-split-keys", keys, 1, c.RegionMaxKeys)
	between(p, "coprocessor.batch-split-limit", c.BatchSplitLimit, 1, 1000)
}

// Split configures the splitting of busy regions.
type Split struct {
	// WhenShortOfCPU lets the scheduler split a busy region while this store is short of CPU and another store
	// is not. If you set enabled to false and omit this key, it is false too.
	WhenShortOfCPU bool `toml:"when-short-of-cpu"`
	// Enabled also splits the regions that exceed a threshold, however much CPU time is left, if another store
	// has room for a part of the load. If the stores share a machine, that has no benefit and costs throughput.
	Enabled bool `toml:"enabled"`
	// QPSThreshold is the number of reads and writes a second, over ten seconds, that makes a region busy. 0
	// means no limit.
	QPSThreshold uint64 `toml:"qps-threshold"`
	// ByteThreshold is the amount of data read and written a second that makes a region busy. 0 means no limit.
	ByteThreshold Size `toml:"byte-threshold"`
}

func defaultSplit() Split {
	return Split{WhenShortOfCPU: true, QPSThreshold: 3000, ByteThreshold: 30 * MiB}
}

// applyOptOut turns all splits for load off if the administrator has set enabled to false, and has not set
// when-short-of-cpu. Such a configuration has the same effect in releases that lack when-short-of-cpu.
func (s *Split) applyOptOut(isSet func(key string) bool) {
	if isSet("enabled") && !s.Enabled && !isSet("when-short-of-cpu") {
		s.WhenShortOfCPU = false
	}
}

func (s *Split) validate(p *Problems) {
	between(p, "split.qps-threshold", s.QPSThreshold, 0, 1<<40)
	between(p, "split.byte-threshold", s.ByteThreshold, 0, 1024*GiB)
}
