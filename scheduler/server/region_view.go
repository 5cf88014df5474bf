package server

import (
	"bytes"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// regionView has the regions as a caller may see them (access.Rights.Shown). The caller must get the view
// before it locks term.routes, and hold that lock while it uses the view.
type regionView struct {
	cluster *cluster.Cluster
	rights  *access.Rights // nil if nothing is hidden
}

func (t *term) viewOf(c rpc.Caller) regionView {
	v := regionView{cluster: t.machine.Cluster}
	if c.Member {
		return v
	}
	if rules := t.enforcedRules(); rules != nil && !rules.Of(c.Name).Admin() {
		v.rights = rules.Of(c.Name)
	}
	return v
}

// cachedRules are the rules of the grants after a number of saves.
type cachedRules struct {
	*access.Rules
	saves uint64
}

// enforcedRules returns the machine's rules. It builds them once after each save, because that takes time for
// each grant and keyspace, and every look-up of a region needs them.
func (t *term) enforcedRules() *access.Rules {
	cached := t.rules.Load()
	if cached == nil || cached.saves != t.sequencer.saves.Load() {
		t.Read(func(m *machine.Term) { cached = &cachedRules{m.EnforcedRules(), t.sequencer.saves.Load()} })
		t.rules.Store(cached)
	}
	return cached.Rules
}

func (v regionView) shown(r *cluster.Region) *cluster.Region {
	if r == nil || v.rights == nil {
		return r
	}
	shown := *r
	shown.Meta = v.rights.Shown(r.Meta)
	return &shown
}

func (v regionView) byID(id uint64) *cluster.Region { return v.shown(v.cluster.Region(id)) }

func (v regionView) at(key []byte) *cluster.Region {
	return v.shown(v.cluster.FindRegion(v.rights.Floor(key)))
}

func (v regionView) before(key []byte) *cluster.Region {
	return v.shown(v.cluster.FindRegionBefore(v.rights.Floor(key)))
}

// scan returns at most limit regions of a range. A hidden range counts as one.
func (v regionView) scan(start, end []byte, limit int) (found []*cluster.Region) {
	if v.rights == nil {
		return v.cluster.Scan(start, end, limit)
	}
	for len(found) < limit {
		next := v.cluster.Scan(v.rights.Floor(start), end, 1)
		if len(next) == 0 {
			break
		}
		r := v.shown(next[0])
		if len(r.Meta.EndKey) > 0 && bytes.Compare(r.Meta.EndKey, start) <= 0 {
			break
		}
		found, start = append(found, r), r.Meta.EndKey
		if len(start) == 0 || len(end) > 0 && bytes.Compare(start, end) >= 0 {
			break
		}
	}
	return found
}

// scanRanges returns the regions of several ranges, each once. whole is set if they leave no gap.
func (v regionView) scanRanges(ranges []keyrange.Range, limit int) (found []*cluster.Region, whole bool) {
	if v.rights == nil {
		return v.cluster.ScanRanges(ranges, limit)
	}
	whole = true
	for _, in := range ranges {
		from, reached := in.Start, false
		for _, r := range v.scan(in.Start, in.End, limit-len(found)+1) {
			whole = whole && bytes.Compare(r.Meta.StartKey, from) <= 0
			from = r.Meta.EndKey
			reached = len(from) == 0 || len(in.End) > 0 && bytes.Compare(from, in.End) >= 0
			if n := len(found); n == 0 || found[n-1].ID() != r.ID() {
				found = append(found, r)
			}
			if len(found) >= limit {
				return found, whole
			}
		}
		whole = whole && reached
	}
	return found, whole
}
