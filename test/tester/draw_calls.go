package tester

import "math"

// scope is what a call can use.
type scope int

const (
	outside scope = iota
	inLease
	inLock
)

func (g *generator) calls(n int, in scope) (calls []Call) {
	for range n {
		calls = append(calls, g.call(in))
	}
	return calls
}

func (g *generator) call(in scope) Call {
	own := g.client != tikvClient
	switch {
	case own && in == outside && g.sometimes("lease", .3):
		return g.lease()
	case in == inLease && g.chance(.6):
		c := Call{Op: "lock", Mode: pick(g, "", "", "try"), Body: g.calls(g.IntN(3), inLock)}
		c.Ending, c.Release = g.interruption(), g.interruption()
		return c
	case own && g.sometimes("single", .3):
		return g.single(in)
	case g.sometimes("view", .15):
		return g.view()
	}
	var steps []Step
	for range g.scale(1, g.most(4)) {
		steps = append(steps, g.steps(in)...)
	}
	return g.update(steps)
}

func (g *generator) mode() (mode string, twice bool) {
	switch g.client {
	case httpClient:
		return pick(g, httpModes...), g.chance(.3)
	case tikvClient:
		return either(g.chance(.7), g.tikvMode, pick(g, tikvModes...)), false
	}
	return "", false
}

func (g *generator) update(steps []Step) Call {
	c := Call{Op: "update", Steps: steps, Ending: g.ending(len(steps))}
	c.Mode, c.Twice = g.mode()
	c.Careless = g.client == goClient && g.sometimes("careless", .5)
	return c
}

func (g *generator) view() Call {
	c := Call{Op: "view"}
	for range g.scale(1, 4) {
		c.Steps = append(c.Steps, g.vary(g.read()))
	}
	c.Hold = g.client != tikvClient && g.sometimes("hold", .2)
	switch {
	case g.sometimes("ahead", .6):
		c.From, c.Time = "ahead", g.lead
		if g.chance(.1) { // a store waits for such a timestamp, or refuses it
			c.Time = g.micros(100*millisecond, 10*second)
		}
	case g.sometimes("past", .4):
		c.From = "past"
	case g.client == tikvClient:
		c.Mode = pick(g, "", "follower")
	case g.sometimes("stale", .5):
		c.From, c.Time = "stale", pick(g, 0, g.micros(millisecond, 10*second))
	}
	if g.client == goClient && g.sometimes("wrong", .1) {
		c.Steps = append(c.Steps, g.put())
	}
	c.Ending, c.Careless = g.ending(len(c.Steps)), g.client == goClient && g.sometimes("careless", .5)
	return c
}

// vary draws the options of a read in a transaction.
func (g *generator) vary(s Step) Step {
	if g.client != tikvClient {
		s.KeysOnly = s.Op == "scan" && g.sometimes("keys-only", .4)
		s.Versions = s.Op != "get-many" && g.sometimes("versions", .5)
		s.Peek = g.sometimes("peek", .4)
	}
	return s
}

// deleteRange draws the deletion of a range that contains no key of a lock.
func (g *generator) deleteRange() Step {
	s := g.ranged(Step{Op: "delete-range"})
	if in := s.span(); in.contains(lockPrefix) || in.Start.isLock() {
		s.Span, s.Prefix = Span{Start: pick(g, "k", g.bulk)}, true
	}
	return s
}

func (g *generator) single(in scope) Call {
	switch {
	case g.sometimes("delete-range", .2):
		s := g.deleteRange()
		s.KeepsLater = g.client == httpClient && g.chance(.5)
		return Call{Op: "delete-range", Steps: []Step{s}, Ending: g.interruption()}
	case g.on["add"] && g.sometimes("add-ttl", .3):
		s := Step{Op: "add", Keys: []Key{g.key(g.counters)}, By: int64(g.IntN(21) - 10), Time: 3600 * second}
		return Call{Op: "add", Steps: []Step{g.spoil(s)}, Ending: g.interruption()}
	}
	if g.client == goClient && g.chance(.4) {
		if s := g.read(); s.Op == "scan" {
			s.Limit = pick(g, s.Limit, g.scale(1, 20))
			return Call{Op: "view", Mode: alone, Steps: []Step{s}, Ending: g.interruption()}
		}
		return Call{Op: "get", Mode: alone, Steps: []Step{{Op: "get", Keys: []Key{g.anyKey()}}}, Ending: g.interruption()}
	}
	s := pick(g, Step{Op: "get", Keys: []Key{g.anyKey()}}, Step{Op: "delete", Keys: []Key{g.anyKey()}}, g.expiring(in))
	c := Call{Op: s.Op, Steps: []Step{g.spoil(s)}, Ending: g.interruption()}
	if g.client == httpClient && s.Op != "get" {
		c.Mode, c.Twice = pick(g, "", "receipt"), g.chance(.3)
	}
	return c
}

func (g *generator) watch() Call {
	s := g.ranged(Step{Op: "scan"})
	c := Call{Op: "watch", From: pick(g, "", "past"), Time: g.micros(100*millisecond, 2*second)}
	if g.client == httpClient {
		c.Mode = pick(g, "", "poll")
	}
	if g.sometimes("break", .5) {
		s.Break = g.scale(1, 20)
	}
	c.Steps = []Step{s}
	return c
}

func (g *generator) lease() Call {
	c := Call{Op: "lease", Key: lockPrefix + pick[Key](g, "0", "0", "1"), Time: Micros(g.scale(2, 4)) * second}
	if g.sometimes("wrong", .1) {
		c.Time = g.wrongTTL()
	}
	c.Body, c.Ending, c.Release = g.calls(g.scale(1, 5), inLease), g.interruption(), g.interruption()
	return c
}

func (g *generator) wrongTTL() Micros {
	return pick(g, second, -second, minTTL+millisecond, maxTTL+second)
}

// interruption draws how a call's context ends early, if it does.
func (g *generator) interruption() Ending {
	ways := g.enabled("cancel", "deadline")
	if len(ways) == 0 || g.client == tikvClient || !g.chance(g.early/2) {
		return Ending{}
	}
	return Ending{How: pick(g, ways...), After: g.micros(20, 200*millisecond) - 20}
}

func (g *generator) ending(steps int) Ending {
	e := g.interruption()
	if ways := g.enabled("error", "panic"); len(ways) > 0 && g.chance(1.5*g.early) {
		e = Ending{How: pick(g, ways...)}
	}
	if e.How != "" && e.How != "deadline" {
		e.Step, e.Run = pick(g, g.IntN(steps+1), steps), pick(g, 0, 0, 1)
	}
	if e.How != "" {
		e.Every = g.scale(1, 4)
	}
	return e
}

// steps draws a step, or the two steps that read a key and write it.
func (g *generator) steps(in scope) []Step {
	switch write := g.write(in); {
	case in == inLock && g.chance(.5):
		return []Step{{Op: "fence"}, write}
	case g.sometimes("pause", .15):
		return []Step{{Op: "pause", Time: g.micros(100, pick(g, 20*millisecond, second))}}
	case g.sometimes("get", .5):
		return []Step{g.vary(Step{Op: "get", Keys: write.Keys}), write}
	case g.client != tikvClient && g.sometimes("delete-range", .2):
		return []Step{g.deleteRange()}
	case len(g.enabled("get", "get-many", "scan")) > 0 && g.chance(.4):
		s := g.vary(g.read())
		s.Consume = s.Op == "scan" && g.sometimes("delete", .3)
		return []Step{s}
	default:
		return []Step{g.spoil(g.multiply(write))}
	}
}

func (g *generator) read() Step {
	switch {
	case g.sometimes("scan", .5):
		s := g.ranged(Step{Op: "scan", Reverse: g.chance(.4)})
		if g.chance(.4) {
			s.Limit = g.scale(1, 200)
		}
		if g.sometimes("break", .4) {
			s.Break = g.scale(1, 100)
		}
		return s
	case g.sometimes("get-many", .5):
		s := Step{Op: "get-many"}
		for range g.scale(1, 40) {
			s.Keys = append(s.Keys, g.anyKey())
		}
		return g.spoil(g.multiply(s))
	}
	return g.spoil(Step{Op: "get", Keys: []Key{g.anyKey()}})
}

func (g *generator) ranged(s Step) Step {
	if g.sometimes("tuples", .5) {
		s.Span = g.tupleSpan()
		return s
	}
	a, b := g.boundary(), g.boundary()
	switch g.IntN(5) {
	case 0:
		s.Start, s.Prefix = a[:g.scale(1, len(a))], true
	case 1:
		s.Start = a
	case 2:
		s.End = a
	case 3:
		s.Start, s.End = min(a, b), max(a, b)+"\x00"
		if g.client == goClient && g.sometimes("wrong", .3) { // it may be empty or inverted
			s.Start, s.End = a, b
		}
	}
	return s
}

func (g *generator) write(in scope) Step {
	switch {
	case g.client != tikvClient && g.sometimes("add", .5):
		s := Step{Op: "add", Keys: []Key{g.key(g.counters)}, By: int64(g.IntN(21) - 10)}
		if g.sometimes("wrong", .2) {
			s.Keys, s.By = []Key{g.anyKey()}, pick(g, s.By, math.MaxInt64/2+1, math.MinInt64/2-1)
		}
		if g.sometimes("max-min", .5) {
			s.Op = pick(g, "max", "min")
		}
		return s
	case g.sometimes("delete", .3) || !g.on["put"] && g.on["delete"]:
		return Step{Op: "delete", Keys: []Key{g.anyKey()}}
	}
	return g.expiring(in)
}

func (g *generator) put() Step {
	if g.sometimes("add", .2) {
		return Step{Op: "put", Keys: []Key{g.key(g.counters)}, Number: true, By: 1 << 40}
	}
	s := Step{Op: "put", Keys: []Key{g.key(g.keys)}, Size: 24}
	if g.sometimes("sizes", .5) {
		s.Size = g.scale(1, 300<<10)
	}
	if g.sometimes("empty", .3) {
		s.Size = 0
	}
	return s
}

// expiring draws a put, which may expire.
func (g *generator) expiring(in scope) Step {
	s := g.put()
	switch {
	case s.Number || g.client == tikvClient:
	case in != outside && g.chance(.5):
		s.Leased = true
	case g.sometimes("ttl", .4):
		s.Time = pick(g, minTTL, minTTL, 3*second, 3600*second, maxTTL)
		if g.sometimes("wrong", .2) {
			s.Time = g.wrongTTL()
		}
	}
	return s
}

// multiply may give a step many keys.
func (g *generator) multiply(s Step) Step {
	if g.sometimes("bulk", .4) && !s.Leased && !s.computes() {
		s.Keys, s.Count = []Key{g.bulk}, g.scale(2, either(s.Time == 0, 1500, 50))
		s.Size = min(s.Size, (512<<10)/s.Count)
	}
	return s
}

// spoil may give a step a key that the manual forbids.
func (g *generator) spoil(s Step) Step {
	if g.client == tikvClient || s.Count > 0 || !g.sometimes("wrong", .1) {
		return s
	}
	s.Keys = []Key{pick(g, "", reservedPrefix, reservedPrefix+"lease/", Key("k").padded(g.maxKey+1), "r", "x0")}
	return s
}
