package view

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// The health of the cluster is examined here for the HTTP API, the dashboard and the metrics.

const (
	// healthFor is how long an examination is valid, or healthShare times its duration if that is longer. So
	// even very many regions use only this share of one processor.
	healthFor   = time.Second
	healthShare = 10
	// splitReported is the time in which all parts of a split are reported.
	splitReported = 10 * time.Second
)

// Health caches the latest examination.
type Health struct {
	mu    sync.Mutex // held during an examination
	last  api.Health
	until time.Time
}

// Look returns the state of the cluster. members are the schedulers, as far as they were asked, and refused
// the requests that the leader has refused.
func (h *Health) Look(l Leader, members []api.MemberHealth, refused ...access.Refusal) api.Health {
	h.mu.Lock()
	defer h.mu.Unlock()
	began := l.Now().Now
	if began.Before(h.until) {
		return h.last
	}
	h.last = Examine(l, members, refused...)
	done := l.Now().Now
	h.until = done.Add(max(healthFor, healthShare*done.Sub(began)))
	return h.last
}

// Examine determines the state of the cluster. Times in the findings are wall times.
func Examine(l Leader, members []api.MemberHealth, refusals ...access.Refusal) api.Health {
	v, at := View{l}, l.Now()
	e := &examination{Health: api.Health{Now: at.Wall.UTC(), Findings: []api.Finding{}}}
	refused := e.refusedStores(v)
	if v.Bootstrapped() {
		others := len(e.findings)
		e.regions(v, v.Requirements(), len(v.Stores()) == 1 && len(members) <= 1)
		e.stores(v.Stores(), v.Config().LowSpaceRatio, at.Now)
		if e.Stores > 0 && e.Silent == e.Stores {
			e.findings = e.findings[:others] // without any report, nothing is known about the regions
			e.noStoreReports(v.Stores())
		}
	} else if !refused {
		e.find(api.Unavailable, time.Time{}, "shoal store --help",
			"start the first store: `shoal store --pd HOST:PORT`, with the address of this scheduler", "no store has joined yet")
	}
	e.differences(v.Stores(), at)
	e.collector(v)
	e.failedGC(v)
	e.interruptedBackups(v)
	e.interruptedReverts(v)
	e.expiredLocks(v.Stores(), at.Now)
	e.longWaits(v.Stores(), at.Now)
	e.throttledKeyspaces(v.Stores(), at.Now)
	e.backups(v)
	e.members(members)
	e.space(members)
	e.foreignKeys(members)
	e.certificates(v.Stores(), members, at.Wall)
	e.damagedBlobs(v.Stores())
	e.memory(v.Stores(), at.Now)
	e.stuck(v, at.Now)
	e.stalling(v.Stores(), at.Now)
	all := processesOf(v.Stores(), members, at.Now)
	e.logs(all)
	e.nextStarts(all)
	e.encryption(all)
	e.restores(v)
	e.fence(v)
	e.leases(v)
	e.consumers(v)
	e.keyspaces(v)
	e.lockedOut(v, refusals)
	e.settings(v)
	e.conclude(at)
	return e.Health
}

// examination collects findings. Their texts together are the headline.
type examination struct {
	api.Health
	findings []found
	// inGracePeriod is true while stores still have time to report to a new leader of the schedulers. Until
	// then, nothing shows that their regions are available.
	inGracePeriod bool
	// noRedundancy is true if regions lack replicas because the cluster is a single machine.
	noRedundancy bool
	// noRoom is true if some region refuses writes, because too few of its running stores have room.
	noRoom bool
}

// found is a finding with the command that shows more about it.
type found struct {
	api.Finding
	next string
}

func (e *examination) find(level api.Level, since time.Time, next, do, text string, args ...any) {
	e.findings = append(e.findings, found{
		api.Finding{Level: level, Text: fmt.Sprintf(text, args...), Since: since, Do: do}, next,
	})
}

// findMissing is find for the risk that some stores are silent or unreachable.
func (e *examination) findMissing(stores []*cluster.Store, since time.Time, next, do, text string, args ...any) {
	e.find(api.Risk, since, next, do, text, args...)
	added := &e.findings[len(e.findings)-1]
	for _, s := range stores {
		added.Missing = append(added.Missing, s.ID())
	}
}

// conclude sorts the findings by importance, and writes the headline.
func (e *examination) conclude(at machine.Now) {
	slices.SortStableFunc(e.findings, func(a, b found) int { return cmp.Compare(a.Level.Rank(), b.Level.Rank()) })
	e.Level = api.Well
	var parts []string
	if len(e.findings) > 0 {
		e.Level, e.Next = e.findings[0].Level, e.findings[0].next
	}
	if e.Level != api.Unavailable && !e.inGracePeriod {
		parts = append(parts, fmt.Sprintf("%s available", count(e.Regions, "region")))
	}
	for _, f := range e.findings {
		if e.Level != api.Unavailable || f.Level != api.Waits { // findings that can wait are then omitted
			parts = append(parts, f.Text)
		}
		for _, instant := range []*time.Time{&f.Since, &f.Until} {
			if !instant.IsZero() {
				*instant = at.Wall.Add(instant.Sub(at.Now)).UTC()
			}
		}
		e.Findings = append(e.Findings, f.Finding)
	}
	if len(e.findings) == 0 {
		parts = append(parts, count(e.Stores, "store")+" up")
	}
	if e.noRedundancy {
		parts = append(parts, "no redundancy")
	}
	e.Headline = strings.Join(parts, "; ")
}

// splitLately reports whether a hole between two regions is only a part of a split that is not reported yet.
func (v View) splitLately(before, after *cluster.Region) (lately bool) {
	now := v.Now().Now
	v.Read(func(m *machine.Term) {
		for _, r := range []*cluster.Region{before, after} {
			at, split := m.Schedule.SplitAt(r.ID())
			lately = lately || split && now.Sub(at) < splitReported
		}
	})
	return lately
}

// regionCounts is the number of regions with a problem, and the first one.
type regionCounts struct {
	n     int
	first uint64
}

func (c *regionCounts) add(r *cluster.Region) {
	if c.n++; c.n == 1 {
		c.first = r.ID()
	}
}

// regionScan counts the regions with problems.
type regionScan struct {
	lost, short, unled, holes regionCounts
	// dead are the stores that the lost regions need and that may come back. since is the time at which the
	// first region was lost.
	dead  map[uint64]bool
	since time.Time
	last  *cluster.Region
}

func (s *regionScan) add(v View, q *Requirements, r *cluster.Region) {
	if q.reported && bytes.Compare(s.last.Meta.EndKey, r.Meta.StartKey) < 0 && !v.splitLately(s.last, r) {
		s.holes.add(r)
	}
	s.last = r
	stores, voters := r.LostQuorum(q.alive)
	switch {
	case voters > 0:
		s.lost.add(r)
		for _, id := range stores {
			if dead := q.store(id); dead != nil && dead.MayComeBack() {
				s.dead[id] = true
			}
		}
		if at := cluster.LostSince(stores, voters, q.store); s.since.IsZero() || at.Before(s.since) {
			s.since = at
		}
	case q.leaderless(r):
		s.unled.add(r)
	case q.underReplicated(r):
		s.short.add(r)
	}
}

// regions reads every region once, in pages, so that heartbeats can be processed in between.
//
// single is true for a cluster of one store and one scheduler. Its missing replicas are no finding, because
// the alert would never end. It keeps its max-replicas, so further stores get replicas, and from the second
// store on, missing ones are a risk.
func (e *examination) regions(v View, q *Requirements, single bool) {
	s := regionScan{dead: make(map[uint64]bool), last: &cluster.Region{Meta: &metapb.Region{}}}
	unheard := make(unheardReplicas)
	v.Regions(nil, nil, func(r *cluster.Region) {
		e.Regions++
		unheard.add(q, r)
		s.add(v, q, r)
		e.noRoom = e.noRoom || q.lacksRoom(r)
		if q.unconfirmed(r) {
			e.Unconfirmed++
		}
	})
	e.Unavailable, e.UnderReplicated = s.lost.n, s.short.n
	e.unreachableStores(v, q, unheard)
	explain := func(c regionCounts) string { return fmt.Sprintf("shoal ctl explain region %d", c.first) }
	if s.lost.n > 0 {
		next := explain(s.lost)
		do := fmt.Sprintf("`%s` shows what can be done without the lost stores", next)
		if len(s.dead) > 0 {
			do = fmt.Sprintf("start %s again, with their data; `%s` shows how many are needed, and what can be done without them",
				storeList(s.dead), next)
		}
		e.find(api.Unavailable, s.since, next, do, "%d of %d regions unavailable", s.lost.n, e.Regions)
	}
	if s.holes.n > 0 || q.reported && (len(s.last.Meta.EndKey) > 0 || e.Regions == 0) {
		const next = "shoal ctl region scan"
		e.find(api.Unavailable, time.Time{}, next, "start the stores that have the missing regions; `"+next+
			"` shows between which keys they are missing", "no region is known for some keys")
	}
	if s.unled.n > 0 {
		next := explain(s.unled)
		e.find(api.Risk, time.Time{}, next, "`"+next+"` asks the stores of the first one",
			"%d of %d regions without a known leader", s.unled.n, e.Regions)
	}
	if e.noRedundancy = single && s.short.n > 0; s.short.n > 0 && !single {
		next := explain(s.short)
		do := "`" + next + "` shows why the first one lacks replicas, and `shoal ctl region check under-replicated` lists all"
		if len(v.Stores()) < v.Config().MaxReplicas {
			do = fmt.Sprintf("start more stores: max-replicas is %d", v.Config().MaxReplicas)
		}
		e.find(api.Risk, time.Time{}, next, do, "%d of %d regions under-replicated", s.short.n, e.Regions)
	}
}

// lacksRoom reports whether a region has a majority only together with full stores.
func (q *Requirements) lacksRoom(r *cluster.Region) bool {
	_, voters := r.LostQuorum(func(id uint64) bool { return q.alive(id) && !q.store(id).Full() })
	return voters > 0 && q.available(r)
}

// unconfirmed reports whether a region accepts writes only together with stores that have yet to report to
// this term. Such stores count as alive, but may be dead or full.
func (q *Requirements) unconfirmed(r *cluster.Region) bool {
	_, voters := r.LostQuorum(func(id uint64) bool {
		return q.alive(id) && !q.store(id).Heard.IsZero() && !q.store(id).Full()
	})
	return voters > 0 && q.available(r) && !q.lacksRoom(r)
}

// adviceForMissing also offers to remove the stores, once they are down and their replicas have been rebuilt.
func (e *examination) adviceForMissing(all []*cluster.Store, missed map[uint64]bool, now time.Time) string {
	do := "start " + storeList(missed) + " again"
	isAwaited := func(s *cluster.Store) bool { return missed[s.ID()] && s.State(now) != cluster.Down }
	if e.Unavailable+e.UnderReplicated > 0 || slices.ContainsFunc(all, isAwaited) {
		return do
	}
	id := "ID" // only the administrator knows which of several stores is lost
	if ids := slices.Collect(maps.Keys(missed)); len(ids) == 1 {
		id = fmt.Sprint(ids[0])
	}
	return fmt.Sprintf("%s, or remove a store that is lost: `shoal ctl store delete %s`", do, id)
}

// stores adds findings about stores that are silent or full.
func (e *examination) stores(all []*cluster.Store, low float64, now time.Time) {
	const next = "shoal ctl store"
	missed, full, filling := make(map[uint64]bool), make(map[uint64]bool), make(map[uint64]bool)
	replaced := make(map[uint64]bool)
	var since time.Time
	var silent []*cluster.Store
	awaited := 0
	for _, s := range all {
		if s.Meta.State == metapb.StoreState_Tombstone {
			continue
		}
		e.Stores++
		switch {
		case s.Silent(now):
			e.Silent++
			silent = append(silent, s)
			if s.Replaced() {
				replaced[s.ID()] = true
			} else if s.MayComeBack() {
				missed[s.ID()] = true
			}
			if at := s.LastSign(); since.IsZero() || at.Before(since) {
				since = at
			}
		case s.Heard.IsZero():
			awaited++
		case s.Full():
			full[s.ID()] = true
		case s.Used() > low:
			filling[s.ID()] = true
		}
	}
	if e.inGracePeriod = awaited > 0; e.inGracePeriod {
		e.find(api.Waits, time.Time{}, next,
			fmt.Sprintf("check again in %v: until stores report, their regions may be unavailable", cluster.DisconnectedAfter),
			"%d of %d stores %s yet to report to the scheduler that leads now", awaited, e.Stores, one(awaited, "has", "have"))
	}
	if n := e.Silent; n > 0 {
		do := ""
		if len(missed) > 0 {
			do = e.adviceForMissing(all, missed, now)
		} else if len(replaced) > 0 && e.Unavailable == 0 { // without a majority, nothing is rebuilt
			do = "wait: the replicas of " + storeList(replaced) + " are being rebuilt, because a new store has the same address"
		}
		e.findMissing(silent, since, next, do, "%d of %d stores %s not report: %s", n, e.Stores, one(n, "does", "do"),
			withAddresses(silent))
	}
	const room = ": free space on the disk, or start another store"
	if n := len(full); n > 0 {
		level := api.Risk
		if e.noRoom || n == e.Stores-e.Silent-awaited {
			level = api.Unavailable
		}
		e.find(level, time.Time{}, next, storeList(full)+room, "%d of %d stores %s full and %s writes", n, e.Stores,
			one(n, "is", "are"), one(n, "refuses", "refuse"))
	}
	if n := len(filling); n > 0 {
		e.find(api.Waits, time.Time{}, next, storeList(filling)+room, "%d of %d stores %s little space left", n,
			e.Stores, one(n, "has", "have"))
	}
}

// members adds a finding about schedulers that do not answer, or about a group of two. An unfinished
// replacement leaves such a group, which stops if either scheduler fails.
func (e *examination) members(all []api.MemberHealth) {
	const next = "shoal ctl member"
	var absent []string
	for _, m := range all {
		if !m.Health {
			absent = append(absent, cmp.Or(m.Name, "the one that has never run"))
		}
	}
	if n := len(absent); n > 0 {
		e.find(api.Risk, time.Time{}, next,
			"start "+strings.Join(absent, ", ")+", or remove it from the group: `shoal ctl member delete`",
			"%d of %d schedulers %s not answer", n, len(all), one(n, "does", "do"))
	} else if len(all) == 2 {
		e.find(api.Risk, time.Time{}, next, "add a third scheduler: `shoal scheduler --join URL`",
			"the group of 2 schedulers stops if either fails")
	}
}

// space adds a finding about schedulers whose etcd rejects writes.
func (e *examination) space(all []api.MemberHealth) {
	const next = "shoal ctl member defrag"
	var full []string
	for _, m := range all {
		if m.Space != nil && m.Space.Full {
			full = append(full, m.Name)
		}
	}
	if n := len(full); n > 0 {
		e.find(api.Risk, time.Time{}, next,
			"delete what other programs have stored in etcd and do not need, and give its "+
				"space back: `"+next+"`; or raise quota-backend-bytes of "+strings.Join(full, ", ")+" and start them again",
			"etcd's quota is used up on %d of %d schedulers, and the writes of other programs to it are refused", n, len(all))
	}
}

// foreignKeys adds a finding if an unrelated program stores its data in the schedulers' etcd.
func (e *examination) foreignKeys(all []api.MemberHealth) {
	for _, m := range all {
		if m.ForeignPrefix != "" {
			e.find(api.Waits, time.Time{}, "shoal ctl member",
				"give that program an etcd of its own, because no backup of Shoal has these keys; then `etcdctl del --prefix` "+
					"deletes them", "another program keeps keys in the schedulers' etcd, at %q", m.ForeignPrefix)
			return
		}
	}
}

// maxListed is the maximum number of stores in a text.
const maxListed = 10

// storeList returns a text that names stores.
func storeList(ids map[uint64]bool) string {
	var words []string
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		words = append(words, strconv.FormatUint(id, 10))
	}
	if len(words) > maxListed {
		words = append(words[:maxListed], "…")
	}
	return one(len(ids), "store ", "stores ") + strings.Join(words, ", ")
}

// maxAddresses is the maximum number of stores that a text names with their addresses.
const maxAddresses = 3

// withAddresses returns a text that names stores, for a reader who must find their machines.
func withAddresses(stores []*cluster.Store) string {
	var words []string
	for _, s := range stores[:min(len(stores), maxAddresses)] {
		words = append(words, fmt.Sprintf("store %d at %s", s.ID(), s.Meta.Address))
	}
	if len(stores) > maxAddresses {
		words = append(words, "…")
	}
	return strings.Join(words, ", ")
}

func count(n int, what string) string { return fmt.Sprintf("%d %s", n, one(n, what, what+"s")) }

// one chooses the singular or the plural form for a number.
func one(n int, singular, plural string) string {
	if n == 1 {
		return singular
	}
	return plural
}
