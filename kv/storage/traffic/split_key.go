package traffic

import (
	"bytes"
	"math"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// A region may be split at a key if the numbers of samples on its left and on its right differ by at most a
// quarter of their sum, and if at most half of all samples contain the key. The next window must confirm the
// key. It has other samples, so it allows a greater difference.
const (
	maxImbalance, maxLaterImbalance = 0.25, 0.5
	maxContained                    = 0.5
)

// maxCandidates limits the keys that are tried, because each one is compared with all samples.
const maxCandidates = 64

// Choose returns the best key at which to split a region, or nil if no key is within these limits.
func Choose(r *metapb.Region, samples []Sample) []byte {
	key, _ := (&Load{Region: r, Samples: samples}).choose()
	return key
}

// choose returns the key that divides the load most evenly and cuts the fewest transactions, or the reason
// why there is none. With too few samples it returns neither.
func (l *Load) choose() (best []byte, _ registration.Obstacle) {
	if len(l.Samples) < minSamples {
		return nil, ""
	}
	obstacle, least := l.whyUneven(), 0.0
	candidates := min(len(l.Samples), maxCandidates)
	for i := range candidates {
		key := keys.SplitKey(l.Samples[i*len(l.Samples)/candidates].Start)
		score := sidesOf(key, l.Samples).imbalance()
		if !splits(l.Region, key) || score > maxImbalance {
			continue
		}
		if l.separatedBy(key) {
			obstacle = registration.UsedTogether
			continue
		}
		score += sidesOf(key, l.commits).cut()
		if best == nil || score < least || score == least && bytes.Compare(key, best) < 0 {
			least, best = score, key
		}
	}
	if best == nil {
		return nil, obstacle
	}
	return best, ""
}

// quantiles returns registration.BusyRegion.Quantiles, or nil if there are too few samples or the keys are
// too long for a report.
func (l *Load) quantiles() [][]byte {
	if len(l.Samples) < minSamplesOfQuantiles {
		return nil
	}
	sorted := slices.Clone(l.Samples)
	slices.SortFunc(sorted, func(a, b Sample) int { return bytes.Compare(a.Start, b.Start) })
	list, size := make([][]byte, registration.Slices-1), 0
	for i := range list {
		list[i] = keys.SplitKey(sorted[(i+1)*len(sorted)/registration.Slices].Start)
		size += len(list[i])
	}
	if size > maxReportedQuantiles {
		return nil
	}
	return list
}

// whyUneven returns the probable cause when no key divides the samples evenly.
func (l *Load) whyUneven() registration.Obstacle {
	scans := 0
	for _, s := range l.Samples {
		if len(s.End) > 0 && !bytes.HasPrefix(s.End, keys.SplitKey(s.Start)) {
			scans++
		}
	}
	if 2*scans > len(l.Samples) {
		return registration.WideScans
	}
	return registration.OneKey
}

// dividedBy reports whether a key of the previous window, which may be nil, divides the load too.
func (l *Load) dividedBy(key []byte) bool {
	return splits(l.Region, key) && sidesOf(key, l.Samples).imbalance() <= maxLaterImbalance
}

// beyondChance returns the imbalance that some samples of a steady load hardly ever reach: about three
// standard deviations, or all samples on one side.
func beyondChance(samples []Sample) float64 { return min(1, 4/math.Sqrt(float64(len(samples)))) }

// movedFrom reports whether the load has moved to one side of the previous window's key.
func (l *Load) movedFrom(key []byte) bool {
	return !l.dividedBy(key) && sidesOf(key, l.Samples).imbalance() >= beyondChance(l.Samples)
}

// medianWrite returns the middle one of the written keys, or nil if there are too few samples.
func (l *Load) medianWrite() []byte {
	if len(l.writes) < minSamples {
		return nil
	}
	slices.SortFunc(l.writes, func(a, b Sample) int { return bytes.Compare(a.Start, b.Start) })
	return keys.SplitKey(l.writes[len(l.writes)/2].Start)
}

// writesMovedFrom reports whether nearly all writes have moved to one side of the previous window's median,
// as ascending or descending keys do. The writes of a hot key at the median lie on neither side.
func (l *Load) writesMovedFrom(median []byte) bool {
	const nearlyAll = 0.75 // the imbalance of seven eighths on one side
	if median == nil || len(l.writes) < minSamples {
		return false
	}
	sum := 0.0
	for _, s := range l.writes {
		sum += float64(bytes.Compare(keys.SplitKey(s.Start), median))
	}
	return math.Abs(sum)/float64(len(l.writes)) >= max(nearlyAll, beyondChance(l.writes))
}

// separatedBy reports whether a key lies between keys that transactions use together, such as a table and its
// index: many transactions use both sides of the key, and one side has almost no transactions that use only
// that side. After a split, nearly all transactions of that side would need two phases. Transactions on
// random keys are different, because each side keeps a quarter of them.
func (l *Load) separatedBy(key []byte) bool {
	s := sidesOf(key, l.commits)
	return l.cutBy(key) && min(s.left, s.right) < s.both/8
}

// cutBy reports whether many transactions use both sides of a key. They do not matter in a region that mostly
// serves reads.
func (l *Load) cutBy(key []byte) bool {
	work := l.flow.work()
	mostlyReads := work.ReadTime() > 0.9*work.LeaderTime()
	return !mostlyReads && sidesOf(key, l.commits).cut() > 0.2
}

// sides has the numbers of samples that lie before a key, behind it, and on both of its sides.
type sides struct{ left, right, both float64 }

func sidesOf(key []byte, samples []Sample) (n sides) {
	for _, s := range samples {
		switch {
		case bytes.Compare(s.Start, key) >= 0:
			n.right++
		case len(s.End) == 0 || bytes.Compare(s.End, key) <= 0:
			n.left++
		default:
			n.both++
		}
	}
	return n
}

// cut returns the share of the samples that lie on both sides.
func (n sides) cut() float64 { return n.both / max(1, n.left+n.right+n.both) }

// imbalance returns how unevenly the key divides the samples: 0 means evenly, and 1 that it does not divide
// them at all.
func (n sides) imbalance() float64 {
	if n.left == 0 || n.right == 0 || n.cut() > maxContained {
		return 1
	}
	return max(n.left-n.right, n.right-n.left) / (n.left + n.right)
}

// splits reports whether a region has keys on both sides of a key.
func splits(r *metapb.Region, key []byte) bool {
	return bytes.Compare(key, r.StartKey) > 0 && region.Contains(r, key)
}
