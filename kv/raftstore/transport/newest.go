package transport

import "sync"

// Newest has, for each store, the number of its latest known start. The numbers of accepted starts grow, so a
// smaller number belongs to a process that was replaced. The messages of that process must not count as votes
// or acknowledgements of the store. The zero value knows no store. Safe for concurrent use.
type Newest struct {
	mu     sync.RWMutex
	starts map[uint64]uint64
}

// Admits reports whether messages of that start of a store are accepted, and records the start. A sender
// without a number has 0, and is accepted.
func (n *Newest) Admits(store, start uint64) bool {
	if start == 0 {
		return true
	}
	n.mu.RLock()
	newest := n.starts[store]
	n.mu.RUnlock()
	if start <= newest {
		return start == newest
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.starts == nil {
		n.starts = make(map[uint64]uint64)
	}
	n.starts[store] = max(n.starts[store], start)
	return start == n.starts[store]
}
