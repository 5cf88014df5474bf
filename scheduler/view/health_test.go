package view_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/oracle"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// leader is the leading scheduler of a simulated cluster.
type leader struct{ c *schedsim.Cluster }

func (l leader) Read(f func(*machine.Term)) { f(l.c.Term) }

func (l leader) Now() machine.Now {
	now := l.c.Now()
	return machine.Now{
		Now: now, LeaseEnd: now.Add(time.Hour), Wall: now, Timestamp: uint64(now.UnixMilli()) * oracle.MaxLogical,
	}
}

func (l leader) Health() api.Health { return view.Examine(l, nil) }

// threeStores returns a cluster with ten regions on all three stores.
func threeStores() *schedsim.Cluster {
	c := schedsim.New(schedsim.Config{}, 3)
	c.Split(10, 90<<20, func(i int) []uint64 {
		return []uint64{uint64(i%3 + 1), uint64((i+1)%3 + 1), uint64((i+2)%3 + 1)}
	})
	c.Run(time.Minute, nil)
	return c
}

// Stores die one at a time, another scheduler becomes the leader in the meantime, and the stores come back.
func TestHealthOfLostStores(t *testing.T) {
	c := threeStores()
	look := func(level api.Level, headline, next string) api.Health {
		t.Helper()
		h := leader{c}.Health()
		require.Equal(t, headline, h.Headline)
		require.Equal(t, level, h.Level)
		require.Equal(t, next, h.Next)
		return h
	}
	h := look(api.Well, "10 regions available; 3 stores up", "")
	require.Equal(t, api.Health{
		Level: api.Well, Headline: h.Headline, Now: c.Now().UTC(), Regions: 10, Stores: 3,
		Findings: []api.Finding{}, Backups: []api.Backup{},
	}, h)

	next := fmt.Sprintf("shoal ctl explain region %d", c.Regions()[0].Meta.Id)
	died := c.Now()
	c.Kill(2)
	c.Run(cluster.DisconnectedAfter+time.Second, nil)
	h = look(api.Risk, "10 regions available; 10 of 10 regions under-replicated; 1 of 3 stores does not report: store 2 at s2",
		next)
	require.Equal(t, 10, h.UnderReplicated)
	require.Equal(t, 1, h.Silent)

	c.Kill(3)
	c.Run(cluster.DisconnectedAfter+time.Second, nil)
	h = look(api.Unavailable, "10 of 10 regions unavailable; 2 of 3 stores do not report: store 2 at s2, store 3 at s3",
		next)
	require.Equal(t, 10, h.Unavailable)
	require.Zero(t, h.UnderReplicated)
	require.Contains(t, h.Findings[0].Do, "start stores 2, 3 again")
	require.WithinRange(t, h.Findings[0].Since, died.Add(10*time.Second), c.Now(), "when the second store fell silent")
	require.WithinRange(t, h.Findings[1].Since, died.Add(-10*time.Second), died, "when the first one did")

	c.Fall()
	early := leader{c}.Health().Headline
	require.Contains(t, early, "2 of 3 stores have yet to report to the scheduler that leads now")
	require.Contains(t, fmt.Sprint(leader{c}.Health().Findings), "check again in 20s")
	require.NotContains(t, early, "available")
	c.Run(cluster.DisconnectedAfter+time.Second, nil)
	look(api.Unavailable, "10 of 10 regions unavailable; 2 of 3 stores do not report: store 2 at s2, store 3 at s3", h.Next)

	c.Revive(2)
	c.Revive(3)
	c.Run(time.Minute, nil)
	look(api.Well, "10 regions available; 3 stores up", "")
}

// A new leader knows that a region is available once a majority of the region's stores has reported.
func TestHealthCountsUnconfirmedRegions(t *testing.T) {
	for dead, unconfirmed := range []int{0, 0, 10} {
		c := threeStores()
		for id := range dead {
			c.Kill(uint64(id + 1))
		}
		c.Fall()
		c.Run(cluster.DisconnectedAfter-5*time.Second, nil)
		h := leader{c}.Health()
		require.Equal(t, unconfirmed, h.Unconfirmed, "%d dead stores", dead)
		require.NotEqual(t, api.Unavailable, h.Level, "a failover alone must fire no alert")

		c.Run(10*time.Second, nil)
		h = leader{c}.Health()
		require.Zero(t, h.Unconfirmed)
		require.Equal(t, unconfirmed, h.Unavailable)
	}
}

func TestHealthOffersToRemoveAStoreAfterItsRepair(t *testing.T) {
	c := schedsim.New(schedsim.Config{Schedule: schedule.DefaultConfig()}, 5)
	c.Split(10, 90<<20, func(int) []uint64 { return []uint64{1, 2, 3} })
	c.Run(time.Minute, nil)
	advice := func() string { return fmt.Sprint(leader{c}.Health().Findings) }
	c.Kill(3)
	c.Run(time.Minute, nil)
	require.Contains(t, advice(), "start store 3 again")
	require.NotContains(t, advice(), "store delete")
	c.Run(time.Hour, nil)
	require.Contains(t, advice(), "start store 3 again, or remove a store that is lost: `shoal ctl store delete 3`")
	c.Kill(2)
	c.Run(time.Hour, nil)
	require.Contains(t, advice(), "`shoal ctl store delete ID`", "either may be the one that is lost")
}

// A dead store that is marked as destroyed counts as dead, and the advice is not to start it.
func TestHealthOfDrainedStores(t *testing.T) {
	c := threeStores()
	for _, id := range []uint64{1, 2} {
		c.Kill(id)
		require.NoError(t, c.Save(c.Term.DeleteStore(id, true)))
	}
	c.Run(time.Minute, nil)
	h := leader{c}.Health()
	require.Equal(t, "10 of 10 regions unavailable; 2 of 3 stores do not report: store 1 at s1, store 2 at s2", h.Headline)
	require.Equal(t, "`"+h.Next+"` shows what can be done without the lost stores", h.Findings[0].Do)
	require.Empty(t, h.Findings[1].Do)
}

func TestHealthOfTheRest(t *testing.T) {
	c := threeStores()
	headline := func(members ...api.MemberHealth) string { return view.Examine(leader{c}, members).Headline }
	require.Equal(t, "10 regions available; 1 of 3 schedulers does not answer",
		headline(api.MemberHealth{Name: "a", Health: true}, api.MemberHealth{Name: "b", Health: true}, api.MemberHealth{}))

	c.Store(1).Stats = cluster.StoreStats{Capacity: 100, Available: 10}
	c.Run(time.Minute, nil)
	require.Equal(t, "10 regions available; 1 of 3 stores has little space left", headline())
	c.Store(1).Stats.Available = 0
	c.Run(time.Minute, nil)
	require.Equal(t, "10 regions available; 1 of 3 stores is full and refuses writes", headline())
	c.Store(2).Stats = c.Store(1).Stats
	c.Run(time.Minute, nil)
	require.Equal(t, "2 of 3 stores are full and refuse writes", headline())
	c.Store(3).Stats = c.Store(1).Stats
	c.Run(time.Minute, nil)
	require.Equal(t, "3 of 3 stores are full and refuse writes", headline())
	for id := uint64(1); id <= 3; id++ {
		c.Store(id).Stats = cluster.StoreStats{Capacity: 100, Available: 90}
	}
	require.NoError(t, c.Save(c.Term.SetConfig(map[string]string{"halt-scheduling": "true"})))
	c.Run(time.Minute, nil)
	require.Equal(t, "10 regions available; scheduling is halted", headline())

	c.Term.ForgetRegion(c.Regions()[4].Meta.Id, leader{c}.Now())
	require.Equal(t, "no region is known for some keys", headline())
}

// Before the first store has joined, no request can be served.
func TestHealthOfAnEmptyCluster(t *testing.T) {
	l := machine.NewLoader(machine.Config{ClusterID: 1, TimestampWindow: time.Second}, time.Unix(1000, 0))
	c := threeStores()
	c.Term, _ = l.Term(leader{c}.Now())
	h := leader{c}.Health()
	require.Equal(t, api.Unavailable, h.Level)
	require.Equal(t, "no store has joined yet", h.Headline)
}

// The examination is repeated only after a while, however many requests there are.
func TestHealthIsKeptForAWhile(t *testing.T) {
	c := threeStores()
	var kept view.Health
	require.Equal(t, api.Well, kept.Look(leader{c}, nil).Level)
	require.NoError(t, c.Save(c.Term.SetConfig(map[string]string{"halt-scheduling": "true"})))
	require.Equal(t, api.Well, kept.Look(leader{c}, nil).Level)
	c.Run(2*time.Second, nil)
	require.Equal(t, api.Waits, kept.Look(leader{c}, nil).Level)
}

// BenchmarkHealth examines 100,000 regions.
func BenchmarkHealth(b *testing.B) {
	c := schedsim.New(schedsim.Config{Forget: true}, 3)
	c.Split(100_000, 90<<20, func(int) []uint64 { return []uint64{1, 2, 3} })
	for b.Loop() {
		view.Examine(leader{c}, nil)
	}
}

// aged is a leader that has allocated timestamps for longer.
type aged struct {
	leader
	by time.Duration
}

func (l aged) Now() machine.Now {
	at := l.leader.Now()
	at.Timestamp += uint64(l.by.Milliseconds()) * oracle.MaxLogical
	return at
}

// A client that has run gc remains the collector. If it is silent for a day, the health reports that nobody
// runs gc.
func TestHealthOfACollectorThatIsSilent(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 3)
	c.Run(time.Minute, nil)
	l := leader{c}
	require.NoError(t, c.Save(c.Term.PutStore(c.Term.Cluster.Store(1).Meta,
		registration.Store{Level: feature.Latest, Claims: registration.TxnData}, l.Now())))
	require.NoError(t, c.Save(c.Term.RaiseSafePoint(1, l.Now()), nil))
	require.Equal(t, api.Well, view.Examine(aged{l, 23 * time.Hour}, nil).Level)
	h := view.Examine(aged{l, 24 * time.Hour}, nil)
	require.Equal(t, "1 region available; old versions are not deleted", h.Headline)
	require.Equal(t, "shoal ctl gc", h.Next)
	require.Equal(t, c.Now().Add(-24*time.Hour).UTC(), h.Findings[0].Since)
	require.NoError(t, c.Save(c.Term.ResumeCollecting(l.Now())))
	require.Equal(t, api.Well, view.Examine(aged{l, 24 * time.Hour}, nil).Level)
}

// The health names the lock that stops gc, until a run succeeds or a client takes gc over.
func TestHealthOfAFailedGC(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 3)
	c.Run(time.Minute, nil)
	c.Term.EndGC(0, errors.New("the lock cannot be resolved"))
	h := leader{c}.Health()
	require.Equal(t, "1 region available; gc has failed, so old versions are not deleted", h.Headline)
	require.Equal(t, "run `shoal ctl gc run` when the cause is gone. The error was: the lock cannot be resolved",
		h.Findings[0].Do)
	c.Term.EndGC(0, nil)
	l := leader{c}
	require.Equal(t, api.Well, l.Health().Level)

	c.Term.EndGC(0, errors.New("no leader"))
	require.NoError(t, c.Save(c.Term.PutStore(c.Term.Cluster.Store(1).Meta,
		registration.Store{Level: feature.Latest, Claims: registration.TxnData}, l.Now())))
	require.NoError(t, c.Save(c.Term.RaiseSafePoint(1, l.Now()), nil))
	require.Equal(t, api.Well, l.Health().Level, "a client has taken gc over")
}

// The barrier of `backup --log` stays behind when the command ends or is stuck.
func TestHealthOfABackupLogThatHasStopped(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 3)
	c.Run(time.Minute, nil)
	l := leader{c}
	at := l.Now()
	for _, name := range []string{"watch-cache", api.BackupLogBarrier + "a"} {
		require.NoError(t, c.Save(c.Term.SetServiceBarrier(name, 3600, at.Timestamp, at), nil))
	}
	require.Equal(t, api.Well, view.Examine(aged{l, 4 * time.Minute}, nil).Level)
	h := view.Examine(aged{l, 6 * time.Minute}, nil)
	require.Equal(t, "1 region available; the log of a backup has stopped or is behind", h.Headline)
	require.Contains(t, h.Findings[0].Do, "drop-barrier watch-backup-a")
	lag := view.View{Leader: aged{l, 6 * time.Minute}}.BackupLogLag()
	require.Equal(t, 6*time.Minute, lag)
}

// The health names temporary settings, because an administrator may have forgotten them.
func TestHealthNamesSettings(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 3)
	c.Run(time.Minute, nil)
	l := leader{c}
	evict := schedule.BalancerConfig{Name: api.EvictLeader, Stores: []uint64{2}}
	require.NoError(t, c.Save(c.Term.SetBalancer(evict)))
	h := l.Health()
	require.Equal(t, "1 region available; store 2 is drained and leads nothing", h.Headline)
	require.Equal(t, api.Waits, h.Level)
	require.Contains(t, h.Findings[0].Do, "`shoal ctl store resume STORE`")

	remove := func(name string, removed bool) {
		require.NoError(t, c.Save(c.Term.SetBalancer(schedule.BalancerConfig{Name: name, Removed: removed})))
	}
	remove(api.EvictLeader, true)
	grant := schedule.BalancerConfig{Name: api.GrantLeader, Stores: []uint64{1, 3}}
	require.NoError(t, c.Save(c.Term.SetBalancer(grant)))
	remove(api.BalanceLeader, true)
	h = l.Health()
	require.Equal(t, "1 region available; stores 1, 3 lead all regions that they can; balance-leader-scheduler is removed",
		h.Headline)
	require.Contains(t, h.Findings[0].Do, "`shoal ctl balancer remove grant-leader`")
	require.Contains(t, h.Findings[1].Do, "`shoal ctl balancer add balance-leader-scheduler`")

	remove(api.GrantLeader, true)
	remove(api.BalanceLeader, false)
	require.True(t, c.Term.Schedule.Pause(api.BalanceRegion, c.Now().Add(time.Minute)))
	require.NoError(t, c.Save(c.Term.SetConfig(map[string]string{"merge-schedule-limit": "0"})))
	h = l.Health()
	require.Equal(t, "1 region available; balance-region-scheduler is paused; merge-schedule-limit is 0", h.Headline)
	require.Equal(t, c.Now().Add(time.Minute).UTC(), h.Findings[0].Until)
	require.Contains(t, h.Findings[1].Do, "`shoal ctl config set merge-schedule-limit 8`")
	require.NoError(t, c.Save(c.Term.SetConfig(map[string]string{"merge-schedule-limit": "8"})))
	c.Run(time.Minute, nil)
	require.Equal(t, api.Well, l.Health().Level)
}

// Replicas that differ from others are in the health: those that remain as a risk, with what to do.
func TestHealthOfReplicasThatDiffer(t *testing.T) {
	c := threeStores()
	look := func(outcome consistency.Outcome) api.Finding {
		c.Store(2).Self.Differences = []consistency.Difference{{RegionID: 7, StoreID: 2, Found: c.Now(), Outcome: outcome}}
		c.Run(time.Minute, nil)
		h := leader{c}.Health()
		require.Len(t, h.Findings, 1)
		require.Equal(t, "shoal ctl consistency-check --history", h.Next)
		return h.Findings[0]
	}
	f := look(consistency.NoMajority)
	require.Equal(t, "1 replica differs from the others, and no majority shows which one is right", f.Text)
	require.Equal(t, api.Risk, f.Level)
	require.Contains(t, f.Do, "`shoal ctl operator add transfer-leader 7 STORE`")
	f = look(consistency.Unrepaired)
	require.Equal(t, "1 replica differs from the leader's and is not repaired", f.Text)
	require.Contains(t, f.Do, "`shoal ctl consistency-check 7 --repair`")
	f = look(consistency.Found)
	require.Equal(t, "1 replica differs from the leader's, and it is not decided which one is right", f.Text)
	require.Equal(t, api.Risk, f.Level)
	require.Contains(t, look(consistency.Overwritten).Do, "with a backup")
	require.Equal(t, api.Waits, look(consistency.Rebuilding).Level)
	f = look(consistency.Rebuilt)
	require.Equal(t, "1 replica differed from a majority and was rebuilt", f.Text)
	require.Contains(t, f.Do, "the disk and the memory of store 2")
	c.Store(2).Self.Differences = nil
	c.Run(time.Minute, nil)
	require.Equal(t, api.Well, leader{c}.Health().Level)
}

func TestHealthNamesAStoreAtItsMemoryLimit(t *testing.T) {
	c := threeStores()
	c.Store(2).Self.LacksMemory = true
	c.Run(time.Minute, nil)
	h := leader{c}.Health()
	require.Len(t, h.Findings, 1)
	require.Equal(t, "store 2 is at the memory limit and rejects requests as busy", h.Findings[0].Text)
}
