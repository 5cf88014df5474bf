package client

import (
	"slices"
	"sync"
)

// Addresses is what a process knows of the schedulers of its cluster. All its clients of the scheduler share
// it, so that none waits for a scheduler that another has found silent. It is safe for concurrent use.
type Addresses struct {
	configured []string

	mu      sync.Mutex
	all     []string
	cluster uint64
}

// NewAddresses begins with the configured endpoints: host:port, with or without a scheme.
func NewAddresses(endpoints []string) *Addresses {
	configured := appendNew(nil, endpoints)
	return &Addresses{configured: configured, all: slices.Clone(configured)}
}

// appendNew appends host:port of those URLs that a list lacks.
func appendNew(list, urls []string) []string {
	for _, url := range urls {
		if addr := address(url); addr != "" && !slices.Contains(list, addr) {
			list = append(list, addr)
		}
	}
	return list
}

// All returns host:port of the schedulers, in the order in which to try them.
func (a *Addresses) All() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.all)
}

// Failed moves an address to the end, so that the next request begins with a scheduler that has answered.
func (a *Addresses) Failed(addr string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if i := slices.Index(a.all, addr); i >= 0 {
		a.all = append(slices.Delete(a.all, i, i+1), addr)
	}
}

// Learn adds the members that a scheduler has listed, unless it belongs to another cluster than the pinned
// one. The list of a leader also removes former members, whereas that of a follower may be outdated. The
// configured addresses always stay.
func (a *Addresses) Learn(cluster uint64, urls []string, fromLeader bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.cluster != 0 && a.cluster != cluster {
		return
	}
	if fromLeader {
		kept := appendNew(slices.Clone(a.configured), urls)
		a.all = slices.DeleteFunc(a.all, func(addr string) bool { return !slices.Contains(kept, addr) })
	}
	a.all = appendNew(a.all, urls)
}

// Pin makes the clients accept only the schedulers of one cluster.
func (a *Addresses) Pin(cluster uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cluster = cluster
}

// Pinned returns the cluster of Pin, or 0.
func (a *Addresses) Pinned() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.cluster
}
