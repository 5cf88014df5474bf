package raftstore

// Pending returns the length of each worker's queue.
func (s *Store) Pending() map[string]int {
	return map[string]int{
		"log-writer": s.logQueue.length(), "apply": s.applyQueue.length(), "quick-tasks": s.quick.length(),
		"snapshots": s.snapshots.length(), "hashes": s.background.length() + s.counts.length(),
		"scans": s.scans.length(), "scheduler-reports": s.reports.length(),
	}
}

func (b *mailbox[T]) length() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.items)
}
