package bench

import (
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

// The distributions of keys of the YCSB paper (Cooper et al., Benchmarking Cloud Serving Systems with YCSB,
// 2010).

// theta is the skew of the distributions, as in the paper.
const theta = 0.99

// zipfian draws ranks from 0. Rank r has a probability proportional to 1/(r+1)^theta, by the method of Gray
// et al. (Quickly Generating Billion-Record Synthetic Databases, 1994). The number of ranks can grow.
type zipfian struct {
	ranks             uint64
	zeta, eta, second float64
}

func newZipfian(ranks uint64) *zipfian {
	z := &zipfian{second: 1 + math.Pow(0.5, theta)}
	z.grow(ranks)
	return z
}

// zipfianOf is newZipfian for a known zeta.
func zipfianOf(ranks uint64, zeta float64) *zipfian {
	z := &zipfian{ranks: ranks, zeta: zeta, second: 1 + math.Pow(0.5, theta)}
	z.setEta()
	return z
}

// grow increases the number of ranks; it adds only the new terms to zeta.
func (z *zipfian) grow(ranks uint64) {
	if ranks <= z.ranks {
		return
	}
	for i := z.ranks + 1; i <= ranks; i++ {
		z.zeta += math.Pow(1/float64(i), theta)
	}
	z.ranks = ranks
	z.setEta()
}

func (z *zipfian) setEta() {
	z.eta = (1 - math.Pow(2/float64(z.ranks), 1-theta)) / (1 - z.second/z.zeta)
}

func (z *zipfian) draw(r *rand.Rand) uint64 {
	u := r.Float64()
	switch uz := u * z.zeta; {
	case uz < 1:
		return 0
	case uz < z.second:
		return min(1, z.ranks-1)
	}
	rank := uint64(float64(z.ranks) * math.Pow(z.eta*u-z.eta+1, 1/(1-theta)))
	return min(rank, z.ranks-1)
}

// The ranks of a scrambled zipfian, and their zeta. There are so many ranks that hashing them spreads the
// popular ones over any number of keys. Both values are YCSB's.
const (
	scrambledRanks = 10_000_000_000
	scrambledZeta  = 26.46902820178302
)

// scrambled draws keys below a limit. A few of them are much more frequent than the others, and they are
// spread over all keys.
type scrambled struct {
	ranks *zipfian
	keys  uint64
}

func newScrambled(keys uint64) *scrambled {
	return &scrambled{ranks: zipfianOf(scrambledRanks, scrambledZeta), keys: keys}
}

func (s *scrambled) draw(r *rand.Rand) uint64 { return hash(s.ranks.draw(r)) % s.keys }

// latest draws keys below a growing limit, the newest ones most often. Each client has its own.
type latest struct {
	ages     *zipfian
	inserted *inserted
}

func newLatest(ages zipfian, inserted *inserted) *latest {
	return &latest{ages: &ages, inserted: inserted}
}

func (l *latest) draw(r *rand.Rand) uint64 {
	keys := l.inserted.below()
	l.ages.grow(keys)
	return keys - 1 - min(l.ages.draw(r), keys-1)
}

// inserted assigns the numbers of new keys, and knows the number below which all keys exist.
type inserted struct {
	next atomic.Uint64
	all  atomic.Uint64
	mu   sync.Mutex // guards gaps
	gaps map[uint64]struct{}
}

func newInserted(records uint64) *inserted {
	i := &inserted{gaps: map[uint64]struct{}{}}
	i.next.Store(records)
	i.all.Store(records)
	return i
}

func (i *inserted) begin() uint64 { return i.next.Add(1) - 1 }

// end is called once for each assigned number, even if the insert failed: other clients must not wait for it.
func (i *inserted) end(key uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.gaps[key] = struct{}{}
	for {
		first := i.all.Load()
		if _, ok := i.gaps[first]; !ok {
			return
		}
		delete(i.gaps, first)
		i.all.Store(first + 1)
	}
}

func (i *inserted) below() uint64 { return i.all.Load() }

// hash is YCSB's hash: FNV-1a over the eight bytes of a number, lowest first, without the sign.
func hash(n uint64) uint64 {
	h := uint64(0xCBF29CE484222325)
	for range 8 {
		h = (h ^ n&0xFF) * 1099511628211
		n >>= 8
	}
	if h>>63 != 0 {
		h = -h
	}
	return h
}
