package pebbledb

import (
	"sync"
	"time"
)

// CompactionTime returns the time of all compactions so far, divided by the number that may run at the same
// time. It includes those that still run, because on a slow disk each takes minutes.
func (d *DB) CompactionTime() time.Duration {
	_, most := d.concurrentCompactions()
	return d.compactionTime.add(0) / time.Duration(most)
}

// busyTime adds up the time of concurrent work.
type busyTime struct {
	mu      sync.Mutex
	running int
	total   time.Duration
	counted time.Time
}

// add changes the amount of running work, and returns the total time.
func (b *busyTime) add(change int) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.total += time.Duration(b.running) * now.Sub(b.counted)
	b.running, b.counted = b.running+change, now
	return b.total
}
