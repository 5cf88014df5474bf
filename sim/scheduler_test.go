package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/sim/world"
)

// stormy returns a run in which only schedulers fail.
func stormy(seed uint64) Config {
	cfg := Default(seed)
	cfg.Stores, cfg.Clients = 3, 2
	cfg.Faults = map[string]float64{"scheduler": 4}
	return cfg
}

// A group of one scheduler recovers from each fault, with only its durable state.
func TestOneSchedulerComesBack(t *testing.T) {
	for seed := uint64(1); seed <= 4; seed++ {
		cfg := stormy(seed)
		cfg.Schedulers = 1
		r := Run(cfg, nil)
		require.NoError(t, r.Err())
		require.Greater(t, r.Counts.SchedulerChanges, 1)
	}
}

// A deposed leader that does not know this may still answer clients. If the check at the sender misses it,
// the one at the receiver detects it.
func TestTimestampsThatComeLateAreSeen(t *testing.T) {
	g := &grants{}
	c := New(Default(1), nil)
	x := &schedulerCall{a: &schedulerClient{g: c.sched, p: c.sched.probes[0].p}}
	g.receive(x, stamps{first: 5, last: 10})
	x.floor = g.received
	g.receive(x, stamps{first: 11, last: 12})
	require.Empty(t, c.result.Violations)
	g.receive(x, stamps{first: 10, last: 13})
	require.Len(t, c.result.Violations, 1)
	x.floor = g.received
	g.receive(x, idRange{first: 1, last: 2})
	x.floor = g.received
	g.receive(x, idRange{first: 2, last: 2})
	require.Len(t, c.result.Violations, 2)
}

// P1, P2: the checks at the schedulers detect values that are allocated twice, answers after the end of the
// leadership, and a leader that is deposed within its lease.
func TestWrongGrantsAreSeen(t *testing.T) {
	c := New(Default(1), nil)
	c.Boot()
	c.judge()
	require.Empty(t, c.result.Violations)
	g, leader := &grants{}, c.sched.leading()
	g.grantStamps(leader, stamps{first: 1, last: 5})
	g.grantIDs(leader, idRange{first: 1, last: 5})
	g.answered(leader, true)
	require.Empty(t, c.result.Violations)
	g.grantStamps(leader, stamps{first: 5, last: 6})
	g.grantIDs(leader, idRange{first: 5, last: 6})
	g.answered(leader, false)
	leader.end = leader.s.now().Add(time.Second)
	c.sched.etcd.remove(leader.revision)
	require.Len(t, c.result.Violations, 4)
}

// A few seconds after the death of its leader, the group has another one.
func TestAnotherSchedulerTakesOver(t *testing.T) {
	c := New(Default(1), nil)
	c.Boot()
	for range 5 {
		c.judge()
		old := c.sched.leading()
		old.s.kill()
		begin := c.w.Now()
		c.w.RunWhile(begin+world.Time(8*time.Second), func() bool { return c.sched.leading() == nil })
		require.NotNil(t, c.sched.leading())
		require.NotSame(t, old.s, c.sched.leading().s)
		old.s.start()
	}
	require.Empty(t, c.result.Violations)
}
