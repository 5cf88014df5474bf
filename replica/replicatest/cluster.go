package replicatest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/replica/internal/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// cluster is one run.
type cluster struct {
	test  *Test
	w     *world.World
	net   *world.Network
	rand  *rand.Rand // for faults
	hosts []*host

	// history has the commands in their order, and placed the Index at each position in the log.
	history []applied
	placed  map[machine.Position]uint64
	// uploads are the states that were proposed for a Restore, in the order of their positions. lastRestore is
	// the position of the last one that was acknowledged.
	uploads     []upload
	lastRestore machine.Position
	// spare is the host that is no voter, with its role.
	spare machine.Wanted
	// opening is set while the clients wait for a Restore into the new group.
	opening bool
	// imported are the commands of another group, whose backup this one may have begun with.
	imported []applied
	// rejected are the positions of the commands that were not to take effect. answered are the indexes of the
	// acknowledged commands, and acknowledged is the largest of them.
	rejected []machine.Position
	// tried are the positions at which each command was sent. It must take effect once at most.
	tried        [][]machine.Position
	answered     map[uint64]bool
	acknowledged uint64
	reads        []read
	// working counts the clients that have not ended.
	working int
	over    bool

	// repeated counts the commands that were sent again and had no further effect.
	repeated int
	// followed counts the writes that reached a state machine through memory.
	followed                   int
	snapshots, restores, kills int
	// replaced and refused count the calls of Restore, changes those of Change, and retries the restores that a
	// replica had to repeat.
	replaced, refused, changes, retries int
	fault                               string
}

func newCluster(test *Test, seed uint64) *cluster {
	w := world.New(seed, world.NewTrace(nil))
	c := &cluster{
		test: test, w: w, net: w.NewNetwork(), rand: w.Rand("faults"),
		placed: make(map[machine.Position]uint64), answered: make(map[uint64]bool),
	}
	c.net.Weather = world.Weather{
		Loss: 0.01, Duplicate: 0.01, MinDelay: 100 * time.Microsecond, MaxDelay: 2 * time.Millisecond, Slow: 0.01,
		SlowDelay: 300 * time.Millisecond,
	}
	var peers []*metapb.Peer
	for id := uint64(1); id <= uint64(test.Hosts); id++ {
		c.hosts = append(c.hosts, newHost(c, id, fmt.Sprintf("host %d", id)))
		peers = append(peers, &metapb.Peer{Id: id, StoreId: id})
	}
	c.hosts[0].found(peers)
	c.spare = machine.Wanted{Number: uint64(test.Hosts) + 1, Role: machine.Gone}
	c.hosts = append(c.hosts, newHost(c, c.spare.Number, fmt.Sprintf("host %d", c.spare.Number)))
	c.opening = !test.NoRestore && seed%3 == 1
	return c
}

// patience is the time after the faults in which all calls must end, and all hosts must reach the same state.
const patience = 60 * time.Second

func (c *cluster) run() {
	for _, h := range c.hosts {
		h.start()
	}
	c.w.After(3*time.Second, c.disturb)
	for i := range c.test.Clients {
		c.working++
		c.w.Run(func(p *world.Program) {
			(&client{c: c, p: p, rand: c.w.Rand(fmt.Sprint("client ", i))}).work()
			c.working--
		})
	}
	c.working++
	c.w.Run(func(p *world.Program) {
		(&administrator{client: client{c: c, p: p, rand: c.w.Rand("administrator")}}).work()
		c.working--
	})
	c.w.RunUntil(world.Time(c.test.Length))
	c.over = true
	c.net.HealAll()
	c.net.Weather = world.Fair
	for _, h := range c.hosts {
		h.p.Resume()
		h.start()
	}
	c.w.RunWhile(c.w.Now()+world.Time(patience), func() bool { return c.working > 0 || !c.level() })
	if c.fault == "" && (c.working > 0 || !c.level()) {
		c.fail("%v after the last fault, %d callers still wait, and the hosts have applied%s commands", patience, c.working, c.levels())
	}
	c.w.StopPrograms()
	c.judgeCommands()
	if c.fault == "" {
		c.judgeStates()
	}
}

// judgeCommands checks that each command took effect as often as its client was told.
func (c *cluster) judgeCommands() {
	for _, at := range c.rejected {
		if _, ok := c.placed[at]; ok {
			c.fail("A command that was rejected was applied nevertheless, at %+v", at)
		}
	}
	for _, all := range c.tried {
		times := 0
		for _, at := range all {
			if _, ok := c.placed[at]; ok {
				times++
			}
		}
		if times > 1 {
			c.fail("A command that was sent again was applied %d times, at %+v", times, all)
		}
	}
}

// level reports whether all members have applied all commands.
func (c *cluster) level() bool {
	for _, h := range c.hosts {
		if c.spare == (machine.Wanted{Number: h.id, Role: machine.Gone}) {
			continue
		}
		if !h.p.Up() || h.applier.Index() != uint64(len(c.history)) || !h.applier.Reached(c.lastRestore) {
			return false
		}
	}
	return true
}

func (c *cluster) levels() (text string) {
	for _, h := range c.hosts {
		text += fmt.Sprint(" ", h.applier.Index())
	}
	return text
}

// fail ends the run. The first fault counts.
func (c *cluster) fail(format string, args ...any) {
	if c.fault == "" {
		c.fault = fmt.Sprintf(format, args...)
		c.w.Halt()
	}
}

func (c *cluster) must(err error) {
	if err != nil {
		panic(fmt.Sprintf("replicatest: %+v", err))
	}
}

// disturb causes a fault from time to time.
func (c *cluster) disturb() {
	if c.over {
		return
	}
	h, d := c.hosts[c.rand.IntN(len(c.hosts))], world.Between(c.rand, 100*time.Millisecond, 5*time.Second)
	switch c.rand.IntN(4) {
	case 0:
		c.kills++
		h.kill()
		c.w.After(d, h.start)
	case 1:
		h.p.Suspend()
		c.w.After(d, h.p.Resume)
	case 2: // the host hears nothing, is not heard, or both
		way := c.rand.IntN(3)
		for _, other := range c.hosts {
			if other == h {
				continue
			}
			if way != 0 {
				c.net.Cut(h.p, other.p)
			}
			if way != 1 {
				c.net.Cut(other.p, h.p)
			}
		}
		c.w.After(d, c.net.HealAll)
	case 3:
		h.p.StepWall(d - 2*time.Second)
	}
	c.w.After(world.Between(c.rand, 200*time.Millisecond, 3*time.Second), c.disturb)
}

// noteResult compares a command and its result on one host with those on the others.
func (c *cluster) noteResult(h *host, a *applied) {
	if c.test.Check != nil {
		if err := c.test.Check(h.user); err != nil {
			c.fail("Check fails on %s after %s: %v", h.p.Name, a, err)
		}
	}
	if a.Index == uint64(len(c.history))+1 {
		c.history = append(c.history, *a)
		return
	}
	if a.Index == 0 || a.Index > uint64(len(c.history)) {
		c.fail("%s applies %s, but the last command is %d", h.p.Name, a, len(c.history))
		return
	}
	first := &c.history[a.Index-1]
	switch {
	case a.Term != first.Term || !a.Time.Equal(first.Time) || !bytes.Equal(a.Command, first.Command):
		c.fail("%s applies %s, and another host %s", h.p.Name, a, first)
	case !bytes.Equal(a.result, first.result):
		c.fail("The hosts differ. %s returned %.60q for %s, and another host %.60q", h.p.Name, a.result, a, first.result)
	}
}

// query records what a read sees on a host.
func (c *cluster) query(h *host, seed uint64) {
	result := c.test.Query(h.user, rand.New(rand.NewPCG(seed, 0)))
	c.reads = append(c.reads, read{h.p.Name, h.applier.Index(), h.applier.At(), seed, result})
}

// judgeStates applies the commands and restores of the log to a new machine. It must return the same results
// as the hosts, and have the states that the reads have seen.
func (c *cluster) judgeStates() {
	m, reads := c.test.New(), c.reads
	slices.SortStableFunc(reads, func(a, b read) int {
		return cmp.Or(cmp.Compare(a.at.Term, b.at.Term), cmp.Compare(a.at.Number, b.at.Number))
	})
	judgeWhile := func(sees func(r *read) bool) {
		for ; len(reads) > 0 && sees(&reads[0]); reads = reads[1:] {
			r := &reads[0]
			if want := c.test.Query(m, rand.New(rand.NewPCG(r.seed, 0))); !same(want, r.result) {
				c.fail("After %d commands, a read on %s returned %.60v, and not %.60v", r.index, r.host, r.result, want)
			}
		}
	}
	for i := uint64(0); c.fault == ""; i++ {
		for _, u := range c.uploads {
			if index, ok := c.placed[u.at]; ok && index == i {
				judgeWhile(func(r *read) bool { return r.at.Before(u.at) })
				if err := m.Restore(bytes.NewReader(u.state)); err != nil {
					c.fail("Restore fails for a state that the group has accepted: %v", err)
				}
			}
		}
		judgeWhile(func(r *read) bool { return r.index <= i })
		if i == uint64(len(c.history)) {
			return
		}
		if a, want := &c.history[i], feed(m, c.history[i:i+1])[0]; !bytes.Equal(a.result, want) {
			c.fail("The hosts returned %.60q for %s, but a machine with the same commands and restores %.60q", a.result, a, want)
		}
	}
}

// noScheduler ignores what a host reports to a scheduler.
type noScheduler struct{}

func (noScheduler) StoreHeartbeat(context.Context, *pdpb.StoreStats) error          { return nil }
func (noScheduler) RegionHeartbeat(*pdpb.RegionHeartbeatRequest)                    {}
func (noScheduler) AskBatchSplit(*metapb.Region, int, func([]*pdpb.SplitID, error)) {}
func (noScheduler) ReportBatchSplit([]*metapb.Region)                               {}
