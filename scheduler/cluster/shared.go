package cluster

// storePair names two stores, the lower ID first.
type storePair [2]uint64

func pairOf(a, b uint64) storePair { return storePair{min(a, b), max(a, b)} }

// sharedWeights has, for each pair of stores, the sum of Region.Weight of the regions with a peer on both. It
// omits the pairs that share nothing.
type sharedWeights map[storePair]int64

// count adds a region with the sign +1, and removes it with -1.
func (w sharedWeights) count(r *Region, sign int) {
	for i, a := range r.Meta.Peers {
		for _, b := range r.Meta.Peers[:i] {
			pair := pairOf(a.StoreId, b.StoreId)
			w[pair] += int64(sign) * r.Weight()
			if w[pair] == 0 {
				delete(w, pair)
			}
		}
	}
}

// replace counts a region instead of its previous state, which may be nil. Most reports change nothing here.
func (w sharedWeights) replace(old, r *Region) {
	if old != nil {
		if old.Meta == r.Meta && old.Weight() == r.Weight() {
			return
		}
		w.count(old, -1)
	}
	w.count(r, +1)
}

// SharedWeight returns the sum of Region.Weight of the regions that have a peer on both stores.
func (p *Cluster) SharedWeight(a, b uint64) int64 { return p.shared[pairOf(a, b)] }
