package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// maxWaitingShown is the maximum number of different reasons that are shown for waiting regions.
const maxWaitingShown = 5

// beforeOperators follows the present numbers of two stores. Their scores include the operators in flight, so
// these numbers alone may look even.
const beforeOperators = ", before the operators in flight have finished"

const loadComesFirst = ". Hot regions stay where they are if a move would make the load uneven"

// ExplainBalance explains whether the stores are balanced and, if not, why nothing moves.
func (c *Coordinator) ExplainBalance(now time.Time) api.BalanceExplanation {
	e := api.BalanceExplanation{Findings: c.standstill(now), InFlight: c.kindCounts()}
	l := c.loads(now)
	for _, s := range c.alive() {
		e.Stores = append(e.Stores, c.standing(s, l, now))
	}
	load, even := c.loadGap(l, now)
	e.LoadUneven = !even
	leaders, even := c.leaderGap(now)
	e.LeadersEven = even
	regions, even := c.regionGap(now)
	e.RegionsEven = even
	e.Findings = append(e.Findings, leaders...)
	e.Findings = append(e.Findings, regions...)
	e.Findings = append(e.Findings, load...)
	e.Findings = append(e.Findings, c.workerFindings(now)...)
	e.Findings = append(e.Findings, c.stallFindings()...)
	e.Findings = append(e.Findings, c.schedulerFindings(now, &e)...)
	e.Findings = append(e.Findings, c.storeFindings(now)...)
	for _, s := range c.cl.Stores() {
		if s.State(now) == cluster.Offline {
			d := c.drain(s, now)
			e.Drains = append(e.Drains, d)
			e.Findings = append(e.Findings, drainFinding(d))
		}
	}
	e.Findings = append(e.Findings, c.waiting()...)
	return e
}

func (c *Coordinator) standing(s *cluster.Store, l *loads, now time.Time) api.StoreStanding {
	t := c.cl.Tally(s.ID())
	standing := api.StoreStanding{
		Store: s.ID(), State: s.State(now).String(), Leaders: t.Leaders, Regions: t.Regions,
		LeaderScore: c.leaderScore(s, 0), RegionScore: c.regionScore(s, 0), Used: s.Used(),
		NoLeader: c.mayLead(s, now).says(s), NoRegion: c.mayTake(s, &cluster.Region{}, now).says(s),
	}
	if s.State(now) != cluster.Up {
		return standing
	}
	standing.CPU, standing.ShortOfCPU = float64(s.Stats.CPU)/100, s.ShortOfCPU()
	if l.mean > 0 {
		standing.Load = l.of(s) / l.mean
	}
	return standing
}

// storeFindings returns the findings about stores that do not report.
func (c *Coordinator) storeFindings(now time.Time) (list []api.Finding) {
	for _, s := range c.cl.Stores() {
		if s.Silent(now) && s.Meta.State != metapb.StoreState_Tombstone {
			do := "`shoal ctl explain region ID` shows what happens to its regions"
			switch {
			case !s.MayComeBack():
			case s.State(now) == cluster.Down && c.cl.Tally(s.ID()).Regions == 0:
				do = fmt.Sprintf("start store %d again, or remove it if it is lost: `shoal ctl store delete %[1]d`", s.ID())
			default:
				do = fmt.Sprintf("start store %d again; %s", s.ID(), do)
			}
			list = append(list, api.Finding{
				Level: api.Risk, Since: s.LastSign(), Do: do,
				Text: fmt.Sprintf("Store %d is %s: it does not report, and gets nothing; it has %s", s.ID(), s.State(now),
					plural(c.cl.Tally(s.ID()).Regions, "region")),
			})
		}
	}
	return list
}

// kindCounts returns the operators in flight by kind, and the limits that are reached.
func (c *Coordinator) kindCounts() (list []api.KindCount) {
	counts := map[operator.Kind]int{}
	for _, rec := range c.ctl.Running() {
		counts[rec.Kind]++
	}
	for _, kind := range sortedKeys(counts) {
		k := api.KindCount{Kind: kind.String(), Count: counts[kind]}
		if limit := k.Count + c.ctl.Room(kind); limit < 1<<30 {
			k.Limit = limit
		}
		list = append(list, k)
	}
	return list
}

// storesWithShares returns the stores that should have a share of the leaders and the data. It omits those
// that do not report, which have a finding of their own.
func (c *Coordinator) storesWithShares(now time.Time) []*cluster.Store {
	return slices.DeleteFunc(c.alive(), func(s *cluster.Store) bool { return s.Silent(now) })
}

// leaderGap reports whether leaders are balanced and, if not, names the two stores with the largest
// difference.
func (c *Coordinator) leaderGap(now time.Time) ([]api.Finding, bool) {
	stores := ranked(c.storesWithShares(now), func(s *cluster.Store) float64 { return c.leaderScore(s, 0) })
	if len(stores) < 2 || c.gathers(now) {
		return nil, true
	}
	from, to := c.leaderExtremes(stores)
	r := &cluster.Region{}
	if t := c.cl.Tally(from.ID()); t.Leaders > 0 {
		r.Load.Size = t.LeaderSize / uint64(t.Leaders)
	}
	if !c.evensLeaders(from, to, r) {
		return nil, true
	}
	f := api.Finding{
		Level: api.Waits,
		Text: fmt.Sprintf("Leaders are uneven: store %d leads %s, store %d leads %d", from.ID(),
			plural(c.cl.Tally(from.ID()).Leaders, "region"), to.ID(), c.cl.Tally(to.ID()).Leaders),
	}
	if c.ctl.Influences().Of(from.ID()).Leaders != 0 || c.ctl.Influences().Of(to.ID()).Leaders != 0 {
		f.Text += beforeOperators
	}
	switch why := c.mayLead(to, now).says(to); {
	case why != "":
		f.Text += fmt.Sprintf(". Store %d gets no leaders: %s", to.ID(), why)
		f.Do = c.leadRemedy(to, now)
		f.Since = silentSince(to, now)
	case c.granted(from.ID()):
		f.Text += fmt.Sprintf(". Store %d keeps all its leaders (%s)", from.ID(), api.GrantLeader)
		f.Do = fmt.Sprintf("take that back: `shoal ctl balancer remove grant-leader-scheduler-%d`", from.ID())
	case from.Tuning.LeaderWeight <= 0 && to.Tuning.LeaderWeight > 0:
		f.Text += fmt.Sprintf(". Store %d has a leader weight of 0, and is to keep only the regions that no store "+
			"with a higher weight may lead", from.ID())
	case c.cl.CountOn(to.ID(), cluster.Follows) == 0:
		f.Text += fmt.Sprintf(". Store %d has no replica that could lead: regions must come to it first", to.ID())
	case c.hasHotRegions(from) && c.balancesLoad(now):
		f.Text += loadComesFirst
	}
	return []api.Finding{f}, false
}

// leaderExtremes returns the stores with the most and the least of their share of leaders. stores is ordered
// by descending score. Beside other weights, the weight 0 has no share, whatever its score is.
func (c *Coordinator) leaderExtremes(stores []*cluster.Store) (most, least *cluster.Store) {
	hasNoShare := func(s *cluster.Store) bool { return s.Tuning.LeaderWeight <= 0 }
	weighted := slices.DeleteFunc(slices.Clone(stores), hasNoShare)
	if len(weighted) == 0 {
		return stores[0], stores[len(stores)-1]
	}
	most, least = weighted[0], weighted[len(weighted)-1]
	if at := slices.IndexFunc(stores, hasNoShare); at >= 0 && c.cl.Tally(stores[at].ID()).Leaders > 0 {
		most = stores[at]
	}
	return most, least
}

// leadRemedy returns the advice for a store that gets no leaders.
func (c *Coordinator) leadRemedy(s *cluster.Store, now time.Time) string {
	why := c.mayLead(s, now).says(s)
	switch {
	case strings.Contains(why, api.EvictLeader):
		return fmt.Sprintf("let it lead again: `shoal ctl balancer remove evict-leader-scheduler-%d`", s.ID())
	case strings.Contains(why, api.EvictSlow):
		return fmt.Sprintf("look at the disk of store %d: it leads again when it is not slow any more", s.ID())
	}
	return remedy(why)
}

// silentSince returns the time since which a store that is not Up has not reported.
func silentSince(s *cluster.Store, now time.Time) time.Time {
	if state := s.State(now); state == cluster.Disconnected || state == cluster.Down {
		return s.Heard
	}
	return time.Time{}
}

// regionGap reports whether regions are balanced and, if not, names the two stores with the largest
// difference.
func (c *Coordinator) regionGap(now time.Time) ([]api.Finding, bool) {
	stores := ranked(c.storesWithShares(now), func(s *cluster.Store) float64 { return c.regionScore(s, 0) })
	if len(stores) < 2 {
		return nil, true
	}
	from, to := stores[0], stores[len(stores)-1]
	t := c.cl.Tally(from.ID())
	r := &cluster.Region{}
	if t.Regions > 0 {
		r.Load.Size = t.RegionSize / uint64(t.Regions)
	}
	if !c.evens(from, to, r) {
		return nil, true
	}
	f := api.Finding{
		Level: api.Waits,
		Text: fmt.Sprintf("Data is uneven: store %d has %d MiB in %s, store %d has %d MiB in %s",
			from.ID(), t.RegionSize>>20, plural(t.Regions, "region"), to.ID(), c.cl.Tally(to.ID()).RegionSize>>20,
			plural(c.cl.Tally(to.ID()).Regions, "region")),
	}
	if t.RegionSize>>20 == 0 { // "0 MiB" would explain nothing
		f.Text = fmt.Sprintf("Data is uneven: store %d has %s, store %d has %d", from.ID(),
			plural(t.Regions, "small region"), to.ID(), c.cl.Tally(to.ID()).Regions)
	}
	if c.ctl.Influences().Of(from.ID()).RegionWeight != 0 || c.ctl.Influences().Of(to.ID()).RegionWeight != 0 {
		f.Text += beforeOperators
	}
	heavy := &cluster.Region{Load: cluster.Load{Size: 1 << 30}} // large enough to count against the stores' limits
	switch why := c.mayTake(to, &cluster.Region{}, now).says(to); {
	case why != "":
		f.Text += fmt.Sprintf(". Store %d gets no regions: %s", to.ID(), why)
		f.Do, f.Since = remedy(why), silentSince(to, now)
	case !c.ctl.MayAdd(to.ID(), heavy, now):
		f.Text += fmt.Sprintf(". Store %d has had as many peers as may come in a minute (store limit add-peer)", to.ID())
		f.Do = "wait, or let more come: " + fmt.Sprintf("`shoal ctl store limit %d 60`", to.ID())
	case !c.ctl.MayRemove(from.ID(), heavy, now):
		f.Text += fmt.Sprintf(". From store %d as many peers have gone as may in a minute (store limit remove-peer)",
			from.ID())
		f.Do = "wait, or let more go: " + fmt.Sprintf("`shoal ctl store limit %d 60`", from.ID())
	case c.hasHotRegions(from) && c.balancesLoad(now):
		f.Text += loadComesFirst
	}
	return []api.Finding{f}, false
}

// balancerFacts describes a balancer: the operators that it makes, and their limit.
type balancerFacts struct {
	name, what, item string
	kind             operator.Kind
	limit, usual     int
	even             bool
}

// schedulerFindings returns the findings about balancers, and about everything that prevents them from
// working.
func (c *Coordinator) schedulerFindings(now time.Time, e *api.BalanceExplanation) (list []api.Finding) {
	usual := DefaultConfig()
	for _, b := range []balancerFacts{
		{
			api.BalanceLeader, "leaders", "leader-schedule-limit", operator.Leader, c.cfg.LeaderScheduleLimit,
			usual.LeaderScheduleLimit, e.LeadersEven,
		},
		{
			api.BalanceRegion, "regions", "region-schedule-limit", operator.Region, c.cfg.RegionScheduleLimit,
			usual.RegionScheduleLimit, e.RegionsEven,
		},
		{
			api.HotRegion, "load", "hot-region-schedule-limit", operator.HotRegion, c.cfg.HotRegionScheduleLimit,
			usual.HotRegionScheduleLimit, !e.LoadUneven,
		},
	} {
		list = append(list, c.balancerFinding(b, now)...)
	}
	for _, w := range c.workers {
		switch w.cfg.Name {
		case api.EvictLeader:
			for _, id := range w.cfg.Stores {
				f := api.Finding{Level: api.Note, Text: fmt.Sprintf("Store %d is to lead nothing (%s); it leads %s", id, api.EvictLeader,
					plural(c.cl.Tally(id).Leaders, "region"))}
				if c.ctl.Room(operator.Leader) <= 0 && c.cl.Tally(id).Leaders > 0 {
					f.Text += ", and no more leaders may be moved at once (leader-schedule-limit)"
				}
				list = append(list, f)
			}
		case api.GatherLeader:
			if c.gathers(now) {
				list = append(list, api.Finding{Level: api.Note, Text: fmt.Sprintf(
					"Leaders stay together unless a store is short of CPU (%s)", api.GatherLeader)})
			}
		case api.GrantLeader:
			list = append(list, api.Finding{Level: api.Note, Text: fmt.Sprintf("Stores %v are to lead all that they can (%s)",
				w.cfg.Stores, api.GrantLeader)})
		}
	}
	if slow := c.SlowStore(); slow != 0 {
		list = append(list, api.Finding{Level: api.Waits, Text: fmt.Sprintf("Store %d is slow and is to lead nothing (%s)", slow,
			api.EvictSlow), Do: fmt.Sprintf("look at the disk of store %d", slow)})
	}
	return list
}

// balancerFinding returns the reason why a balancer does nothing. There is no finding if it works, or if it
// has found the stores balanced.
func (c *Coordinator) balancerFinding(b balancerFacts, now time.Time) []api.Finding {
	i := slices.IndexFunc(c.workers, func(w *worker) bool { return w.cfg.Name == b.name })
	f := api.Finding{Level: api.Note}
	if !b.even {
		f.Level = api.Waits
	}
	short := strings.TrimSuffix(b.name, "-scheduler")
	switch {
	case i < 0:
		f.Text = fmt.Sprintf("Nothing evens out %s: %s does not run, because it was removed", b.what, b.name)
		f.Do = fmt.Sprintf("start it: `shoal ctl balancer add %s`", short)
	case now.Before(c.workers[i].paused):
		f.Text, f.Until = fmt.Sprintf("Nothing evens out %s: %s is paused", b.what, b.name), c.workers[i].paused
		f.Do = fmt.Sprintf("let it go on: `shoal ctl balancer resume %s`", short)
	case b.limit == 0:
		f.Text = fmt.Sprintf("Nothing evens out %s: %s is 0", b.what, b.item)
		f.Do = fmt.Sprintf("raise it: `shoal ctl config set %s %d`", b.item, b.usual)
	case b.even || c.cfg.HaltScheduling || b.kind == operator.HotRegion: // loadGap has the reasons
		return nil
	case c.ctl.Room(b.kind) <= 0:
		f.Text = fmt.Sprintf("As many %s are being moved as may be: %s is %d", b.what, b.item, b.limit)
		f.Do = fmt.Sprintf("wait, or raise it: `shoal ctl config set %s %d`", b.item, 2*b.limit)
	case c.workers[i].idleReason == "":
		return nil
	default:
		f.Text, f.Since = fmt.Sprintf("%s did nothing when it last looked: %s", upper(b.name), c.workers[i].idleReason),
			c.workers[i].lastRound
		f.Do = remedy(c.workers[i].idleReason)
	}
	if b.even {
		f.Do = ""
	}
	return []api.Finding{f}
}

// waiting returns the regions that wait for a change, grouped by reason.
func (c *Coordinator) waiting() (list []api.Finding) {
	type group struct {
		text, do string
		since    time.Time
		regions  []uint64
	}
	groups := map[string]*group{}
	for _, r := range c.Reasons() {
		g := groups[r.Text]
		if g == nil {
			g = &group{text: r.Text, do: remedy(r.Text), since: r.Since}
			groups[r.Text] = g
		}
		g.regions = append(g.regions, r.Region)
		if r.Since.Before(g.since) {
			g.since = r.Since
		}
	}
	for _, text := range sortedKeys(groups) {
		g := groups[text]
		which := numbers(g.regions[:min(3, len(g.regions))], ", ")
		if len(g.regions) > 3 {
			which += ", …"
		}
		list = append(list, api.Finding{
			Level: api.Waits, Since: g.since, Do: g.do,
			Text: fmt.Sprintf("%s (%s) %s: %s", plural(len(g.regions), "region"), which, be(len(g.regions), "waits", "wait"),
				g.text),
		})
	}
	slices.SortStableFunc(list, func(a, b api.Finding) int { return cmp.Compare(a.Since.UnixNano(), b.Since.UnixNano()) })
	if len(list) > maxWaitingShown {
		rest := len(list) - maxWaitingShown
		list = append(list[:maxWaitingShown],
			api.Finding{Level: api.Note, Text: fmt.Sprintf("Regions wait for %d more reasons: `shoal ctl region check` finds them",
				rest)})
	}
	return list
}
