// Package consistency (internal) defines how the replicas of a region are compared: which of them are right,
// and what becomes of one that differs. Stores, the scheduler and administrators' commands share it.
package consistency

import (
	"bytes"
	"cmp"
	"slices"
	"time"
)

// Majority returns the hash that more than half of a region's replicas have. hashes are those of the replicas
// that have answered, of how many replicas the region has.
func Majority[H comparable](hashes []H, of int) (agreed H, ok bool) {
	for _, h := range hashes {
		n := 0
		for _, other := range hashes {
			if other == h {
				n++
			}
		}
		if 2*n > of {
			return h, true
		}
	}
	return agreed, false
}

// Vote is a replica's hash.
type Vote[H comparable] struct {
	Hash H
	// Copied: the replica is a copy of another one, and no comparison has confirmed it since.
	Copied bool
}

// Proven returns the hash of a Majority that justifies overwriting other replicas: two of its members must be
// witnesses. A copy is no witness, because it has every wrong value of its source. If all replicas agree,
// their hash is proven too.
func Proven[H comparable](votes []Vote[H], of int) (agreed H, ok bool) {
	hashes := make([]H, len(votes))
	for i, v := range votes {
		hashes[i] = v.Hash
	}
	agreed, ok = Majority(hashes, of)
	members, witnesses := 0, 0
	for _, v := range votes {
		if v.Hash != agreed {
			continue
		}
		members++
		if !v.Copied {
			witnesses++
		}
	}
	return agreed, ok && (witnesses >= 2 || members == of)
}

// Part is the hash of the pairs of one column family from the end of the part before to End. The last part
// ends with the region, and its End is empty.
type Part struct {
	CF  uint8  `json:"cf,omitempty"`
	End []byte `json:"end,omitempty"`
	Sum uint64 `json:"sum"`
}

// Span is the range of keys in which two replicas differ: Differing of Parts parts. An empty key is the end
// of the key space.
type Span struct {
	Start     []byte `json:"start_key,omitempty"`
	End       []byte `json:"end_key,omitempty"`
	Differing int    `json:"differing_parts,omitempty"`
	Parts     int    `json:"parts,omitempty"`
}

// Between returns the smallest range that contains all differences between two replicas of the range from
// start to end. Each replica chooses the boundaries of its parts from its own keys, so only the sums between
// common boundaries are compared.
func Between(a, b []Part, start, end []byte) Span {
	var found Span
	var from []byte // the last common boundary; empty for the beginning of the range
	sum := uint64(0)
	for len(a) > 0 && len(b) > 0 {
		order := compareEnds(a[0], b[0])
		to := a[0].End
		if order <= 0 {
			sum += a[0].Sum
			a = a[1:]
		}
		if order >= 0 {
			sum -= b[0].Sum
			b = b[1:]
		}
		if order != 0 {
			continue
		}
		found.Parts++
		if sum != 0 {
			found.Differing++
			if found.Differing == 1 || len(from) == 0 || bytes.Compare(from, found.Start) < 0 {
				found.Start = from
			}
			if found.Differing == 1 || len(to) == 0 || len(found.End) > 0 && bytes.Compare(to, found.End) > 0 {
				found.End = to
			}
		}
		from, sum = to, 0 // an empty end is followed by the beginning of the next column family
	}
	if len(found.Start) == 0 {
		found.Start = start
	}
	if len(found.End) == 0 {
		found.End = end
	}
	return found
}

// compareEnds orders parts by column family and end. An empty end is the last one.
func compareEnds(a, b Part) int {
	switch {
	case a.CF != b.CF:
		return cmp.Compare(a.CF, b.CF)
	case len(a.End) == 0 || len(b.End) == 0:
		return cmp.Compare(len(b.End), len(a.End))
	}
	return bytes.Compare(a.End, b.End)
}

// Outcome is what has become of a replica that differs from others.
type Outcome string

const (
	// Found: the replica differs from the leader's, and the comparison that shows which is right has not ended.
	Found Outcome = "undecided"
	// Unrepaired: the store may not rebuild the replica by itself.
	Unrepaired Outcome = "not repaired"
	// NoMajority: no majority of independent replicas agrees, so nothing shows which of them is right.
	NoMajority Outcome = "no majority"
	// Rebuilding: the replica differs from an agreeing majority, and receives its data.
	Rebuilding Outcome = "being rebuilt"
	// Interrupted: the region's leader changed before the replica had the data. The comparison is repeated.
	Interrupted Outcome = "interrupted"
	// Rebuilt: the replica has the data of the majority.
	Rebuilt Outcome = "rebuilt"
	// Overwritten: the replica lagged, and a snapshot replaced its data before anything showed which was right.
	Overwritten Outcome = "overwritten"
	// Equal: a later comparison found no difference.
	Equal Outcome = "equal again"
	// Removed: the region has moved to another store, or was merged.
	Removed Outcome = "removed"
)

// Outcomes are the outcomes that a store reports.
var Outcomes = [...]Outcome{Found, Overwritten, Unrepaired, NoMajority, Rebuilding, Interrupted, Rebuilt, Equal}

// Open reports whether the replica still differs.
func (o Outcome) Open() bool { return o != Rebuilt && o != Overwritten && o != Equal && o != Removed }

// DifferencesPath is the path of a store's list of differences on its status server.
const DifferencesPath = "/differences"

// Difference is a replica that differed from others, and what has become of it.
type Difference struct {
	RegionID uint64 `json:"region_id"`
	StoreID  uint64 `json:"store_id"`
	PeerID   uint64 `json:"peer_id"`
	// Found is the time of the first comparison that showed the difference, and Changed that of the outcome.
	Found   time.Time `json:"found"`
	Changed time.Time `json:"changed"`
	Outcome Outcome   `json:"outcome"`
	// Keys is where the replica differs; nil if that is not known.
	Keys *Span `json:"keys,omitempty"`
}

// Recent returns the differences that concern an administrator now, without keys: those that remain, and
// those whose data was replaced within the last day, because their cause may cause more. If there are very
// many, it returns the last ones, and prefers those that remain.
func Recent(list []Difference, now time.Time) (recent []Difference) {
	const day, most = 24 * time.Hour, 20
	for _, d := range list {
		if d.Outcome.Open() || (d.Outcome == Rebuilt || d.Outcome == Overwritten) && now.Sub(d.Changed) < day {
			d.Keys = nil
			recent = append(recent, d)
		}
	}
	for i := 0; len(recent) > most && i < len(recent); { // a settled difference must not hide an open one
		if recent[i].Outcome.Open() {
			i++
		} else {
			recent = slices.Delete(recent, i, i+1)
		}
	}
	return recent[max(0, len(recent)-most):]
}
