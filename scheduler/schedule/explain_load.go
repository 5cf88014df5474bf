package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// maxLoadsShown is the maximum number of stores whose load is explained.
const maxLoadsShown = 3

// notableLoad is the multiple of the mean above which a load is explained. Regions move whole, so smaller
// differences always remain.
const notableLoad = 1.25

// obstacles has the reason why a region is not split, and the advice.
var obstacles = map[registration.Obstacle]struct{ why, do string }{
	registration.OneKey: {
		"a single key gets too many of its requests",
		"let the program spread that value over several keys, or cache it; `shoal ctl top --by prefix` helps to find the key",
	},
	registration.MovingKeys: {
		"its requests keep moving on to other keys, as with ascending keys, so one part would be idle",
		"let the program begin its keys with something that varies, such as a hash or the source, instead of a time or a counter",
	},
	registration.MovingWrites: {
		"its writes have ascending or descending keys, and no key has yet divided its requests for a whole minute",
		"if the region is not split within some minutes, let the program begin its keys with a hash or their source",
	},
	registration.WideScans: {
		"most of its requests are scans that would read both parts", "let the program scan shorter ranges",
	},
	registration.UsedTogether: {
		"its transactions use keys of both parts together, and would all need two phases",
		"let the program give a common prefix to the keys that it uses together, as in user/7/name and user/7/orders",
	},
	registration.SplitsOff: {
		"its store has split.when-short-of-cpu turned off",
		"set split.when-short-of-cpu to true in the stores' configuration",
	},
	notShort:   {why: "its store is not short of CPU, and two regions cost more than one"},
	noSpareCPU: {"no store with less load has CPU time to spare", "add a store on another machine, or add cores"},
	noTarget:   {why: "no store with CPU time to spare can take a part of it now"},
	arriving: {
		why: "the stores that could take a part have just taken over other hot regions, and are still measuring their load",
	},
	fewStores: {
		"many of its transactions would need two phases, which costs more CPU time than the other stores can add",
		"add cores to the store, add stores until five others have CPU time to spare, " +
			"or let the program give a common prefix to the keys that it uses together",
	},
	throttling: {
		"its store mostly refuses the requests of a keyspace that exceeds its rates",
		"`shoal ctl health` names the keyspace; let its programs send less, or raise its rates with `shoal ctl keyspace limit`",
	},
	minorLoad: {
		"its requests are too few to make the store short of CPU",
		"look for other work on the store's machine, such as gc (`shoal ctl gc`), expiring keys, a backup or another process",
	},
	noKey: {
		"its store has found no key that divides its requests, which needs about 50 requests a second for 20 seconds",
		"if this lasts, look for a few costly requests with `shoal ctl top`, such as scans over many deleted keys",
	},
	measuring: {why: "it has changed, or its load has not lasted long enough yet"},
	moving:    {why: "another hot region can soon leave its store, which may be enough"},
}

// loadGap reports whether the load is balanced. If not, it explains why the busiest stores keep their load.
func (c *Coordinator) loadGap(l *loads, now time.Time) (list []api.Finding, even bool) {
	// The costs of regions decay slowly, so their ratios outlast the requests.
	if c.gathers(now) || !slices.ContainsFunc(l.stores, (*cluster.Store).ServesHotRegion) {
		return nil, true
	}
	for _, s := range l.stores {
		if len(list) == maxLoadsShown || l.of(s) <= notableLoad*l.mean {
			break
		}
		p := c.reliefOf(s, l, now)
		p.regions = c.hottest(s, 0)
		if len(p.regions) == 0 {
			continue
		}
		why, do := p.explain()
		f := api.Finding{Level: api.Note, Text: fmt.Sprintf("Store %d has %.1f times the mean load", s.ID(), l.of(s)/l.mean)}
		if s.ShortOfCPU() {
			f.Level, f.Do = api.Waits, do
			f.Text += ", and is short of CPU"
		}
		f.Text += ". " + why
		list = append(list, f)
	}
	even = len(list) == 0
	hasCPU := func(s *cluster.Store) bool { return !s.ShortOfCPU() }
	if slices.ContainsFunc(l.stores, c.hasHotRegions) && !slices.ContainsFunc(l.stores, hasCPU) {
		list = append(list, api.Finding{Level: api.Note, Text: "All stores are short of CPU", Do: obstacles[noSpareCPU].do})
	}
	return list, even
}

func (c *Coordinator) hasHotRegions(s *cluster.Store) bool {
	return c.cl.CountOn(s.ID(), cluster.Costly) > 0
}

// explain describes the next move or split that can relieve the source, or else why its most costly region is
// neither moved nor split.
func (p *relief) explain() (why, do string) {
	if m, ok := p.bestMove(); ok {
		return fmt.Sprintf("Load of region %d can move to store %d", m.region.ID(), m.to.ID()), ""
	}
	if len(p.targets) == 0 {
		return "The stores with less load are short of CPU, or have a leader weight of 0", ""
	}
	id := p.from.ID()
	r := slices.MaxFunc(p.regions, func(a, b *cluster.Region) int { return cmp.Compare(a.CostOn(id), b.CostOn(id)) })
	why = fmt.Sprintf("Region %d causes %d %% of that load", r.ID(), 100*r.CostOn(id)/max(1, p.cl.Tally(id).Cost))
	for _, to := range p.targets {
		if m := p.moveTo(r, to); p.loads.gain(p.from, to, m.cost) > 0 {
			hindrance := p.hindrance(m)
			return fmt.Sprintf("%s, and cannot move to store %d: %s", why, to.ID(), hindrance), remedy(hindrance)
		}
	}
	why += ", and moving it would only make another store as busy"
	for _, b := range p.from.Self.Load.Busiest {
		if p.cl.BusyRegion(id, b) != r {
			continue
		}
		obstacle := p.splitObstacle(r, b)
		if obstacle == "" {
			return why + ". It can be split", ""
		}
		return why + ". It is not split, because " + cmp.Or(obstacles[obstacle].why, string(obstacle)), obstacles[obstacle].do
	}
	return why, ""
}

// stallFindings names the stores that get no leaders because they stall.
func (c *Coordinator) stallFindings() (list []api.Finding) {
	for _, s := range c.alive() {
		if c.holdsBack(s) {
			list = append(list, api.Finding{
				Level: api.Waits, Until: s.Heard.Add(StallHold(s)), Do: StallRemedy,
				Text: fmt.Sprintf("Store %d has stalled %d times, and is to lead nothing", s.ID(), s.Self.Load.Stalls),
			})
		}
	}
	return list
}
