package config

// CDC limits the change feeds. TiKV has these keys under this name.
type CDC struct {
	// SinkMemoryQuota is the memory for changes that clients have not received yet. Beyond it, the region with
	// the most changes loses its feeds, and clients request them again. 0 means a share of memory-usage-limit,
	// at most 256 MiB. Less than 1 MiB counts as 1 MiB. A feed cannot pass a change above three quarters of it.
	SinkMemoryQuota Size `toml:"sink-memory-quota"`
	// IncrementalScanConcurrency is the number of regions from which existing changes are read at the same time.
	IncrementalScanConcurrency int `toml:"incremental-scan-concurrency"`
}

func defaultCDC() CDC { return CDC{IncrementalScanConcurrency: 4} }

func (c *CDC) validate(p *Problems) {
	between(p, "cdc.sink-memory-quota", c.SinkMemoryQuota, 0, 1024*GiB)
	between(p, "cdc.incremental-scan-concurrency", c.IncrementalScanConcurrency, 1, 1000)
}
