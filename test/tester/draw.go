package tester

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
)

// A seed first draws the features that it uses at all (swarm testing). With all features in each seed, the
// first fault would hide the others, and no program would do one thing often enough to fill a queue.

type swarmFeature struct {
	name   string
	chance float64
}

var features = []swarmFeature{
	{goClient, .8},
	{httpClient, .5},
	{tikvClient, .35},
	// Calls and steps.
	{"view", .6},
	{"single", .5},
	{"get", .85},
	{"get-many", .4},
	{"scan", .5},
	{"put", .8},
	{"delete", .5},
	{"add", .5},
	{"pause", .2},
	{"watch", .4},
	{"lease", .3},
	{"ttl", .15},
	{"past", .3},
	{"stale", .3},
	{"empty", .4},
	{"delete-range", .25},
	{"keys-only", .3},
	{"versions", .4},
	{"peek", .3},
	{"max-min", .5},
	{"add-ttl", .4},
	{"hold", .15},
	// Endings.
	{"error", .6},
	{"panic", .25},
	{"break", .5},
	{"cancel", .4},
	{"deadline", .4},
	{"careless", .2},
	{"close", .2},
	{"kill-program", .15},
	// Keys and sizes.
	{"crowd", .6},
	{"rivals", .6},
	{"many-keys", .2},
	{"edges", .3},
	{"tuples", .3},
	{"regions", .6},
	{"wrong", .25},
	{"sizes", .3},
	{"bulk", .15},
	{"large", .15},
	{"huge", .08},
	{"many-values", .3},
	{"one-writer", .1},
	{"bank", .12},
	// Surroundings.
	{"neighbours", .35},
	{"keyspace", .5},
	{"limits", .15},
	{"rate", .08},
	{"gc", .2},
	{"ahead", .3},
	{"delay", .2},
	{"late", .4},
	{"previous", .12},
	{"settings", .2},
	{"tls", .1},
	{"small-regions", .15},
	{"many-regions", .04},
	{"memory-locks", .5},
	{"faults", 2. / 3},
}

var (
	limits = []string{"requests", "read-rate", "write-rate", "quota"}
	// moves are the events that change regions, and outages are the faults of a Cluster.
	moves   = []string{"split", "merge", "transfer"}
	outages = []string{
		"stop", "isolate", "kill", "pause", "cut", "lose-answers", "kill-scheduler", "pause-scheduler", "kill-gateway",
	}
)

// Features returns the names that Draw can omit.
func Features() (names []string) {
	for _, f := range features {
		names = append(names, f.name)
	}
	return names
}

// generator draws one plan.
type generator struct {
	*rand.Rand
	on map[string]bool
	// A simple plan has few of the rarer features, few keys and short functions. Its calls are quick, and meet
	// each other in many more orders.
	simple bool
	// keys have text, and counters integers.
	keys, counters []Key
	// bulk begins the keys of steps with a count, and maxKey is the stores' limit.
	bulk   Key
	maxKey int
	// early is the share of the functions that give up, and of the calls that are interrupted.
	early float64
	// lead is how far the clocks of some readers are ahead.
	lead Micros
	// tikvMode is how client-go mostly commits, so that such transactions meet each other.
	tikvMode string
	// client is that of the program that is being drawn.
	client string
}

// idleRegions is the number of regions that the feature many-regions adds. Stores with so many regions tick
// and renew their leases in other ways.
const idleRegions = 1100

// Draw returns the plan of a seed, which uses none of the named features.
func Draw(seed uint64, without ...string) Plan {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), on: map[string]bool{}}
	g.simple = g.chance(.35)
	for _, f := range features {
		if g.simple && f.chance < .55 {
			f.chance /= 3
		}
		g.on[f.name] = g.chance(f.chance) && !slices.Contains(without, f.name)
	}
	if g.on["previous"] { // a store of 0.7.0 can lose an update if two writers wait for a late timestamp
		g.on["one-writer"], g.on["late"] = true, false
	}
	g.on["empty"] = g.on["empty"] && !g.on[tikvClient] // client-go takes an empty value for an absent key
	g.on["bulk"] = g.on["bulk"] && !g.on["rate"]       // the debts would last for minutes
	g.on["bank"] = g.on["bank"] && len(g.enabled("one-writer", "huge", "rate")) == 0
	p, duration := Plan{Seed: seed, Cluster: g.shape()}, g.micros(500*millisecond, 2*second)
	p.Features = g.enabled(Features()...)
	g.maxKey, g.early, g.bulk = p.Cluster.maxKey(), pick(g, .1, .3, .5), pick[Key](g, "b/", "m/")
	g.tikvMode, g.lead = pick(g, tikvModes...), Micros(1+g.IntN(100))*millisecond
	g.drawKeys()
	if g.on["regions"] {
		for range g.scale(1, 6) {
			p.Splits = append(p.Splits, g.boundary())
		}
	}
	for i := range either(g.on["many-regions"], idleRegions, 0) {
		p.Splits = append(p.Splits, Key(fmt.Sprintf("i/%06d", i)))
	}
	clients := g.enabled(goClient, httpClient)
	if len(clients) == 0 {
		clients = []string{either(slices.Contains(without, goClient), httpClient, goClient)}
	}
	if p.Events = g.events(p.Cluster, duration); len(p.Events) > 0 {
		duration = 0
		for _, e := range p.Events {
			duration += e.After + e.For + 100*millisecond
		}
	}
	for i := range max(len(clients), g.scale(1, 4)) {
		p.Programs = append(p.Programs, g.program(clients[i%len(clients)], duration))
		if i >= len(clients) && g.chance(.5) { // as instances of one service do
			p.Programs[i].Threads = slices.Clone(p.Programs[i-len(clients)].Threads)
		}
	}
	if first := &p.Programs[0]; len(g.enabled("large", "huge", "rate", "one-writer")) > 0 {
		g.client = first.Client
		first.Threads = append(first.Threads, g.largeThread(p.Cluster))
	}
	for range either(g.on[tikvClient], 1+g.IntN(2), 0) {
		p.Programs = append(p.Programs, g.program(tikvClient, duration))
	}
	if g.on["bank"] {
		g.addBank(&p, duration)
	}
	if g.on["late"] && g.on["faults"] && len(g.enabled("one-writer", "huge", "rate", "bank")) == 0 {
		g.addOvertakers(&p, duration)
	}
	p.Cluster.Cores = pick(g, 2, 8, 32) // 1, 4 and 16 raft workers
	p.Cluster.Consumer = g.chance(.5) && len(g.enabled("previous", "limits", "rate", "large", "huge", "bank")) == 0
	return p
}

func (g *generator) chance(p float64) bool { return g.Float64() < p }

// sometimes is chance for a feature.
func (g *generator) sometimes(name string, p float64) bool { return g.on[name] && g.chance(p) }

func (g *generator) enabled(names ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !g.on[name] })
}

func pick[T any](g *generator, among ...T) T { return among[g.IntN(len(among))] }

// scale draws a number between from and to, both included, on a logarithmic scale.
func (g *generator) scale(from, to int) int {
	return min(to, int(float64(from)*math.Pow(float64(to+1)/float64(from), g.Float64())))
}

func (g *generator) micros(from, to Micros) Micros { return Micros(g.scale(int(from), int(to))) }

// most returns the upper bound for a number: n, or half of n in a simple plan.
func (g *generator) most(n int) int {
	if g.simple {
		return n / 2
	}
	return n
}

// near draws a number at a limit, or just beside it.
func (g *generator) near(limit int) int { return limit + pick(g, -1, 0, 0, 1) }

func (g *generator) shape() Shape {
	s := Shape{
		Stores: pick(g, 1, 3), TLS: g.on["tls"], MemoryLocks: g.on["memory-locks"], Previous: g.on["previous"],
		SmallRegions: g.on["small-regions"] && !g.on["huge"],
	}
	s.Keyspace = g.on["neighbours"] && g.on["keyspace"] || g.on["limits"] || g.on["rate"]
	s.Neighbours = s.Keyspace || g.on["neighbours"]
	if g.on["rate"] {
		s.Requests = uint64(g.scale(100, 500))
	}
	if g.on["settings"] {
		s.MaxKey, s.SmallAnswers = pick(g, 0, 2*defaultMaxKey), g.chance(.7)
	}
	if g.on["faults"] || s.Previous {
		s.Stores = 3
	}
	if g.on["delay"] {
		s.Delay = g.micros(200, 10*millisecond)
	}
	if g.on["late"] && !g.on["huge"] { // a large answer would be late in each of its parts
		late := pick(g, &s.LateScheduler, &s.LateScheduler, &s.LateStores, &s.LateDisks)
		*late = g.micros(5*millisecond, either(late == &s.LateStores, 20*millisecond, 100*millisecond))
	}
	return s
}

// edges lie at the ends of all keys, and beside those that are reserved or belong to keyspaces.
var edges = []Key{
	"\x00", "\x00\x00", "k0\x00", "k0\xff", "q\xff", "s", "w\xff\xff", "y", "\xff", "\xff\xff", "\xff\xffshoal",
	"\xff\xffshoal0", "\xff\xff\xff",
}

func (g *generator) drawKeys() {
	most := either(g.on["many-keys"], 300, g.most(5))
	for i := range g.scale(1, most) {
		key := Key(fmt.Sprint("k", i))
		if g.sometimes("tuples", .8) {
			key = g.tupleKey()
		} else if g.sometimes("sizes", .3) {
			key = key.padded(pick(g, g.scale(3, g.maxKey), g.maxKey))
		}
		g.keys = append(g.keys, key)
	}
	for i := range g.scale(1, most/2) {
		g.counters = append(g.counters, Key(fmt.Sprint("n", i)))
	}
	if g.on["edges"] {
		for range g.scale(1, 6) {
			g.keys = append(g.keys, pick(g, edges...))
		}
	}
}

// key prefers the first keys, so that some are hot even among many.
func (g *generator) key(among []Key) Key { return among[g.scale(1, len(among))-1] }

func (g *generator) anyKey() Key {
	if g.sometimes("add", .4) {
		return g.key(g.counters)
	}
	return g.key(g.keys)
}

// boundary draws a key at which a region or a range may begin.
func (g *generator) boundary() Key {
	key := pick(g, g.anyKey(), g.anyKey(), pick(g, g.keys...), "l", "m", g.bulk+"000005", g.bulk+"000500",
		pick(g, edges...))
	return key[:min(len(key), 100)]
}

func (g *generator) events(s Shape, duration Micros) (events []Event) {
	var kinds []string
	if g.on["faults"] {
		for range g.scale(1, 4) {
			kinds = append(kinds, pick(g, pick(g, moves...), pick(g, outages...)))
		}
	}
	if g.on["limits"] && s.Requests == 0 {
		kinds = append(kinds, pick(g, limits...))
	}
	if g.on["gc"] {
		kinds = append(kinds, "gc", "gc")
	}
	for n := len(kinds) * g.scale(1, 3); len(events) < n && duration > -3*second; {
		e := Event{What: kinds[len(events)%len(kinds)], After: g.micros(10*millisecond, 500*millisecond)}
		switch {
		case slices.Contains(limits, e.What): // stores learn a limit from their next heartbeat
			e.For, e.Amount = g.micros(second, 3*second), uint64(g.scale(5, 500))
			if e.What != "requests" {
				e.Amount *= 100
			}
		case slices.Contains(outages, e.What):
			e.For, e.Target = g.micros(20*millisecond, 4*second), g.IntN(s.Stores)
		case e.What == "gc":
			e.For = 500 * millisecond
		default:
			e.Key, e.Target = g.boundary(), g.IntN(s.Stores)
		}
		events, duration = append(events, e), duration-e.After-e.For
	}
	g.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
	return events
}

func (g *generator) program(client string, duration Micros) Program {
	g.client = client
	p := Program{Client: client, For: duration}
	if g.sometimes("close", .5) {
		p.Close = g.micros(millisecond, duration)
	} else if g.sometimes("kill-program", .5) {
		p.Kill = g.micros(20*millisecond, duration)
	}
	for range g.scale(1, 4) {
		t := Thread{Copies: g.scale(1, 3), Rounds: 300, Calls: g.calls(g.scale(1, g.most(4)), outside)}
		if g.on["one-writer"] || g.sometimes("view", .2) {
			t.Calls = []Call{g.view(), g.view()}
		}
		switch {
		case g.on["huge"] || g.on["rate"]:
			t.Copies, t.Rounds = 1, either(g.on["one-writer"], t.Rounds, 3)
		case g.on["crowd"] && !g.on["bulk"]:
			t.Copies = g.scale(2, either(g.on["lease"] || g.on["pause"] || client != goClient, 8, 32))
		}
		p.Threads = append(p.Threads, t)
	}
	if g.on["rivals"] && len(g.enabled("one-writer", "huge", "rate")) == 0 {
		p.Threads = append(p.Threads, g.rivals()...)
	}
	if g.sometimes("ahead", .7) {
		poll := Call{Op: "view", From: "ahead", Time: g.lead, Steps: []Step{g.read()}}
		p.Threads = append(p.Threads, Thread{Copies: g.scale(1, 4), Rounds: 1000, Calls: []Call{poll}})
	}
	if client != tikvClient && g.sometimes("watch", .7) { // a watch would keep the other calls of a thread waiting
		p.Threads = append(p.Threads, Thread{Copies: g.scale(1, 3), Rounds: 300, Calls: []Call{g.watch(), g.view()}})
	}
	return p
}

// rivals returns a thread that changes a key again and again, and a thread that seldom changes it. Many
// threads on one key would keep its queue full. With these two, the queue fills and empties all the time.
func (g *generator) rivals() []Thread {
	key := []Key{Key(fmt.Sprint("j", g.IntN(100)))}
	put := Step{Op: "put", Keys: key, Size: 24}
	change := func() Call { return g.update([]Step{{Op: "get", Keys: key}, put}) }
	busy := Thread{Copies: 1, Rounds: 300, Calls: []Call{change(), change(), change(), change()}}
	pause := Step{Op: "pause", Time: g.micros(2*millisecond, 20*millisecond)}
	return []Thread{busy, {Copies: 1, Rounds: 300, Calls: []Call{g.update([]Step{pause, put})}}}
}

// largeThread returns a thread with an ordinary transaction, of which one step is large in one respect. The
// thread also reads what it has written. Only with the feature "huge" does the step reach the limits of a
// transaction.
func (g *generator) largeThread(s Shape) Thread {
	large, most := Step{Op: "put", Keys: []Key{g.bulk}, Size: 1}, maxKeys
	if s.Requests != 0 { // the manual has a rule for ten seconds of debt
		most = 25 * int(s.Requests)
	} else if !g.on["huge"] {
		most = 4000
	}
	large.Count = g.scale(most/10, most)
	t := Thread{Copies: 1, Rounds: 3}
	if most == maxKeys {
		large, t.Rounds = g.huge(large, s.maxKey()), 1
	}
	steps := []Step{large, g.put()}
	for range g.IntN(3) {
		steps = append(steps, g.steps(outside)...)
	}
	g.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	t.Calls = []Call{g.update(steps)}
	all := Step{Op: "get-many", Keys: g.keys}
	if most == maxKeys && g.on["many-values"] { // more than one transaction can write
		t.Calls, all.Keys = nil, nil
		small := g.IntN(40) // a client may conclude from the first values how many it can fetch at once
		for i := range small + 1 + g.IntN(60) {
			all.Keys = append(all.Keys, Key(fmt.Sprint("h", 100+i)))
			size := either(i < small, g.scale(1, 100), g.scale(512<<10, 2<<20))
			t.Calls = append(t.Calls, Call{Op: "put", Steps: []Step{{Op: "put", Keys: all.Keys[i:], Size: size}}})
		}
	}
	if g.on["one-writer"] && t.Rounds > 1 {
		t.Calls, t.Rounds = append(t.Calls, g.calls(g.scale(1, 20), outside)...), 20
	}
	scan := Step{Op: "scan", Reverse: g.chance(.5)}
	t.Calls = append(t.Calls, Call{Op: "view", Steps: []Step{scan, all}}, g.update([]Step{scan, g.put()}))
	return t
}

func (g *generator) huge(s Step, maxKey int) Step {
	keySize := len(s.Keys[0]) + 6
	switch g.IntN(5) {
	case 0: // one value
		s.Count, s.Size = 1, pick(g, g.scale(64<<10, maxBytes), maxBytes-justBelow-keySize, g.near(maxBytes-keySize))
	case 1: // the number of keys
		s.Count = pick(g, s.Count, g.near(maxKeys)-1)
	case 2: // the size of all values
		s.Count = 1 << g.scale(1, 12)
		s.Size = pick(g, g.scale(256<<10, maxBytes), maxBytes-justBelow, maxBytes-100, maxBytes+4096)/s.Count - keySize
	case 3: // the number of reads
		s.Op, s.Count = "get-many", pick(g, s.Count, g.near(maxKeys))
	case 4: // the size of all keys
		s.Op, s.Keys = pick(g, "get-many", "put", "delete"), []Key{g.bulk.padded(maxKey - 6)}
		s.Count = pick(g, g.scale(16, maxBytes/maxKey), g.near(maxBytes/maxKey))
	}
	return s
}
