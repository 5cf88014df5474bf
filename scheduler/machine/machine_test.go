package machine

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/oracle"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

var (
	t0   = time.Unix(1000, 0)
	wall = time.UnixMilli(1_700_000_000_000)
	cfg  = Config{ClusterID: 7, Replicas: 3, TimestampWindow: 3 * time.Second}
)

func now() Now {
	return Now{Now: t0, LeaseEnd: t0.Add(time.Hour), Wall: wall, Timestamp: timestampAt(wall)}
}

// durable is the durable data, which outlives terms.
type durable map[string][]byte

func (d durable) write(ops []Op) {
	for _, op := range ops {
		if op.Value == nil {
			delete(d, op.Key)
		} else {
			d[op.Key] = op.Value
		}
	}
}

// save writes a Save and reports it as done.
func (d durable) save(t require.TestingT, s *Save, err error) {
	require.NoError(t, err)
	if s != nil {
		keys := map[string]bool{}
		for _, op := range s.Ops {
			require.False(t, keys[op.Key], "etcd refuses a write that names %s twice", op.Key)
			keys[op.Key] = true
		}
		d.write(s.Ops)
		s.Done(t0)
	}
}

// load starts the next leader's term.
func (d durable) load(t require.TestingT, at Now) *Term { return d.loadWith(t, cfg, at) }

func (d durable) loadWith(t require.TestingT, cfg Config, at Now) *Term {
	l := NewLoader(cfg, at.Now)
	for _, prefix := range l.Prefixes() {
		for _, key := range slices.Sorted(maps.Keys(d)) {
			if len(key) >= len(prefix) && key[:len(prefix)] == prefix {
				require.NoError(t, l.Take(key, d[key]))
			}
		}
	}
	require.Empty(t, l.Outdated)
	term, s := l.Term(at)
	d.save(t, s, nil)
	return term
}

func store(id uint64) *metapb.Store {
	return &metapb.Store{Id: id, Address: string(rune('a' + id)), Version: "8.5.0"}
}

func first() *metapb.Region {
	return &metapb.Region{
		Id: 2, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 3, StoreId: 1}},
	}
}

func report(m *metapb.Region, term uint64) *cluster.Region {
	return &cluster.Region{Meta: m, Leader: m.Peers[0], Term: term}
}

// bootstrapped returns a cluster of three running stores.
func bootstrapped(t *testing.T) (durable, *Term) {
	d := durable{}
	m := d.load(t, now())
	_, err := m.PutStore(store(1), latest(), now())
	require.ErrorIs(t, err, ErrNotBootstrapped)
	s, err := m.Bootstrap(store(1), latest(), first(), now())
	require.False(t, m.Bootstrapped(), "it is not before it is durable")
	d.save(t, s, err)
	_, err = m.Bootstrap(store(1), latest(), first(), now())
	require.ErrorIs(t, err, ErrAlreadyBootstrapped)
	for id := uint64(2); id <= 3; id++ {
		s, err = m.PutStore(store(id), latest(), now())
		require.Nil(t, m.Cluster.Store(id), "it is not before it is durable")
		d.save(t, s, err)
		s, err = m.PutStore(store(id), latest(), now())
		require.NoError(t, err)
		require.Nil(t, s, "nothing is new")
	}
	return d, m
}

// P10: decisions before a failover still apply after it.
func TestNextTermKnowsWhatIsDurable(t *testing.T) {
	d, m := bootstrapped(t)
	grown := &metapb.Region{
		Id: 2, EndKey: []byte("m"), RegionEpoch: &metapb.RegionEpoch{Version: 2, ConfVer: 1},
		Peers: first().Peers,
	}
	right := &metapb.Region{
		Id: 9, StartKey: []byte("m"), RegionEpoch: &metapb.RegionEpoch{Version: 2, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 10, StoreId: 1}},
	}
	for _, region := range []*metapb.Region{grown, right} {
		_, err := m.RegionHeartbeat(report(region, 5), now())
		require.NoError(t, err)
	}
	require.True(t, m.HasPendingRegions())
	d.save(t, m.PendingRegions(), nil)
	require.False(t, m.HasPendingRegions())
	d.save(t, m.RaiseSafePoint(77, now()), nil)
	d.save(t, m.SetServiceBarrier("br", 100, 50, now()), nil)

	next := d.load(t, now())
	require.True(t, next.Bootstrapped())
	require.Len(t, next.Cluster.Stores(), 3)
	require.Equal(t, right, next.Cluster.RegionOf([]byte("x")).Meta)
	require.Equal(t, grown, next.Cluster.RegionOf([]byte("a")).Meta)
	require.Equal(t, uint64(77), next.SafePoint())
	require.Equal(t, uint64(0), next.LeastBarrier(now()).SafePoint, "the collector's own")
	_, err := next.RegionHeartbeat(report(first(), 9), now())
	var stale *cluster.StaleError
	require.ErrorAs(t, err, &stale, "P3: the next leader knows it, too")
}

// P8: a heartbeat never waits for a write. If no id is reserved, the region gets its new peer after a later
// heartbeat.
func TestProposalsTakeIDsFromStock(t *testing.T) {
	d, m := bootstrapped(t)
	beat(t, m, 2, cluster.StoreStats{}, now())
	for left := true; left; { // uses up the reserved ids
		_, s, err := m.AllocIDs(100)
		require.NoError(t, err)
		left = s == nil
	}
	for { // uses the last one
		if _, s, _ := m.AllocIDs(1); s != nil {
			break
		}
	}
	command, err := m.RegionHeartbeat(report(first(), 5), now())
	require.NoError(t, err)
	require.Nil(t, command)
	reason, ok := m.Schedule.Reason(2)
	require.True(t, ok)
	require.Equal(t, operator.ErrNoIDs.Error(), reason.Text)
	s, err := m.RenewIDs(now())
	d.save(t, s, err)
	command, err = m.RegionHeartbeat(report(first(), 5), now())
	require.NoError(t, err)
	require.True(t, command.First)
	require.Equal(t, uint64(2), added(command).StoreId)
	again, err := m.RegionHeartbeat(report(first(), 5), now())
	require.NoError(t, err)
	require.False(t, again.First)
	require.Equal(t, added(command), added(again))
}

func added(c *operator.Order) *metapb.Peer { return c.Change.(operator.ChangePeer).Peer }

// The balancers use a new store at the next tick.
func TestStoreThatComesUpIsUsed(t *testing.T) {
	_, m := bootstrapped(t)
	_, err := m.RegionHeartbeat(report(first(), 5), now())
	require.NoError(t, err)
	require.Empty(t, m.Tick(now()))
	_, err = m.StoreHeartbeat(9, cluster.StoreStats{}, latest(), now())
	require.EqualError(t, err, "store 9 not found")
	beat(t, m, 2, cluster.StoreStats{}, now())
	commands := m.Tick(now())
	require.Len(t, commands, 1)
	require.Equal(t, uint64(2), added(commands[0]).StoreId)
	require.Empty(t, m.Tick(now()))
}

// P10: an administrator's settings apply once they are durable, and the next leader has them.
func TestSettingsOutliveTerms(t *testing.T) {
	d, m := bootstrapped(t)
	s, err := m.SetConfig(map[string]string{
		"max-replicas": "5", "max-store-down-time": "10m",
		"location-labels": "zone,host",
	})
	require.NoError(t, err)
	require.Equal(t, 3, m.Schedule.Config().MaxReplicas, "it is not before it is durable")
	d.save(t, s, err)
	s, err = m.SetRules(Rules{Set: []*placement.Rule{{
		GroupID: "g", ID: "r", Role: placement.Learner, Count: 1,
		StartKey: []byte("a"),
	}}})
	d.save(t, s, err)
	s, err = m.SetBalancer(schedule.BalancerConfig{Name: api.EvictLeader, Stores: []uint64{2}})
	d.save(t, s, err)
	s, err = m.SetBalancer(schedule.BalancerConfig{Name: api.BalanceRegion, Removed: true})
	d.save(t, s, err)
	s, err = m.TuneStore(3, cluster.Tuning{LeaderWeight: 2, RegionWeight: 0.5, AddPeer: 30})
	d.save(t, s, err)
	s, err = m.DeleteStore(2, false)
	require.Equal(t, metapb.StoreState_Up, m.Cluster.Store(2).Meta.State, "it is not before it is durable")
	d.save(t, s, err)
	s, err = m.LabelStore(3, map[string]string{"zone": "z1"}, false)
	d.save(t, s, err)

	next := d.load(t, now())
	require.Equal(t, m.Schedule.Config(), next.Schedule.Config())
	require.Equal(t, 5, next.Schedule.Config().MaxReplicas)
	require.Equal(t, schedule.Labels{"zone", "host"}, next.Schedule.Config().LocationLabels)
	require.Equal(t, m.Schedule.Rules().Rules(), next.Schedule.Rules().Rules())
	require.Len(t, next.Schedule.Rules().For([]byte("b")), 2)
	require.Len(t, next.Schedule.Rules().For(nil), 1)
	var names []string
	for _, w := range next.Schedule.Balancers() {
		names = append(names, w.Name)
	}
	require.Contains(t, names, api.EvictLeader)
	require.NotContains(t, names, api.BalanceRegion)
	require.Equal(t, cluster.Tuning{LeaderWeight: 2, RegionWeight: 0.5, AddPeer: 30}, next.Cluster.Store(3).Tuning)
	require.Equal(t, cluster.Offline, next.Cluster.Store(2).State(t0))
	require.Equal(t, "z1", next.Cluster.Store(3).Label("zone"))
	s, err = next.ReviveStore(2)
	d.save(t, s, err)
	require.Equal(t, metapb.StoreState_Up, d.load(t, now()).Cluster.Store(2).Meta.State)
}

func TestTheFileDecidesWhatWasNotSet(t *testing.T) {
	d, m := bootstrapped(t)
	lead := func(replicas int, labels ...string) schedule.Replication {
		file := cfg
		file.Replicas, file.Schedule = replicas, schedule.DefaultConfig()
		file.Schedule.LocationLabels = labels
		m = d.loadWith(t, file, now())
		return m.Schedule.Config().Replication
	}
	set := func(name, value string) {
		s, err := m.SetConfig(map[string]string{name: value})
		d.save(t, s, err)
	}
	set("leader-schedule-limit", "7")
	require.Equal(t, schedule.Replication{MaxReplicas: 5, LocationLabels: schedule.Labels{"site"}}, lead(5, "site"))
	set("location-labels", "dc")
	require.Contains(t, string(d[configKey]), `"max-replicas":5`, "an earlier release would take 3")
	require.Equal(t, schedule.Replication{MaxReplicas: 7, LocationLabels: schedule.Labels{"dc"}}, lead(7, "site"))
	set("max-replicas", "7")
	require.Equal(t, 7, lead(3).MaxReplicas)

	d[configKey], d[inheritedKey] = []byte(`{"max-replicas":5}`), []byte(`{"max-replicas":"3"}`)
	require.Equal(t, 5, lead(3).MaxReplicas, "an earlier release has set it")
	d[configKey] = []byte(`{"max-replicas":3}`)
	delete(d, inheritedKey)
	require.Equal(t, 5, lead(5).MaxReplicas, "an earlier release has saved the default")
	require.Equal(t, 5, lead(1).MaxReplicas, "the files differ")
}

// Encryption begins after that save, and would find plaintext.
func TestTheFirstSaveHasNothingToSeal(t *testing.T) {
	_, first := NewLoader(cfg, now().Now).Term(now())
	require.NotEmpty(t, first.Ops)
	for _, op := range first.Ops {
		for _, prefix := range SealedPrefixes() {
			require.NotRegexp(t, "^"+prefix, op.Key)
		}
	}
}

func TestAnotherLeadersFileRemovesNoReplica(t *testing.T) {
	d, _ := bootstrapped(t)
	lead := func(replicas int, level string) (*Term, schedule.Replication) {
		file := cfg
		file.Replicas, file.Schedule = replicas, schedule.DefaultConfig()
		file.Schedule.IsolationLevel = level
		m := d.loadWith(t, file, now())
		return m, m.Schedule.Config().Replication
	}
	want := schedule.Replication{MaxReplicas: 5, LocationLabels: schedule.Labels{"zone", "rack", "host"}, IsolationLevel: "zone"}
	_, first := lead(5, "zone")
	require.Equal(t, want, first, "release 0.7.0 needs the labels of a level")
	m, second := lead(3, "")
	require.Equal(t, want, second)

	_, err := m.SetConfig(map[string]string{"location-labels": ""})
	require.ErrorContains(t, err, "clear isolation-level first")
	s, err := m.SetConfig(map[string]string{"location-labels": "zone"})
	d.save(t, s, err)
	_, third := lead(7, "rack")
	require.Equal(t, schedule.Replication{MaxReplicas: 7, LocationLabels: schedule.Labels{"zone"}, IsolationLevel: "zone"}, third,
		"only the level does not fit")
}

func TestWrongSettingsAreRefused(t *testing.T) {
	_, m := bootstrapped(t)
	for text, values := range map[string]map[string]string{
		"config item max-replica not found":           {"max-replica": "3"},
		"max-replicas is 0; it must lie between":      {"max-replicas": "0"},
		"max-replicas cannot be \"three\"":            {"max-replicas": "three"},
		"max-store-down-time is 0s":                   {"max-store-down-time": "0s"},
		"must be a duration":                          {"max-store-down-time": "soon"},
		"isolation-level is \"rack\"; it must be one": {"isolation-level": "rack", "location-labels": "zone"},
		"both must lie between 0 and 1":               {"low-space-ratio": "0.5", "high-space-ratio": "0.6"},
		"leader-schedule-limit is -1":                 {"leader-schedule-limit": "-1"},
		"leader-schedule-policy is \"luck\"":          {"leader-schedule-policy": "luck"},
	} {
		_, err := m.SetConfig(values)
		require.ErrorContains(t, err, text)
	}
	_, err := m.SetRules(Rules{Set: []*placement.Rule{{GroupID: "g", ID: "r", Role: "boss", Count: 1}}})
	require.ErrorContains(t, err, "must be voter, leader, follower or learner")
	_, err = m.SetRules(Rules{Set: []*placement.Rule{{GroupID: "pd", ID: "default", Role: placement.Learner, Count: 1}}})
	require.ErrorContains(t, err, "no rule asks for a voter")
	_, err = m.SetRules(Rules{Drop: []string{"g/x"}})
	require.EqualError(t, err, "rule g/x not found")
	_, err = m.SetBalancer(schedule.BalancerConfig{Name: "luck-scheduler"})
	require.ErrorContains(t, err, "not found")
	_, err = m.SetBalancer(schedule.BalancerConfig{Name: api.EvictLeader})
	require.ErrorContains(t, err, "needs the id of a store")
	_, err = m.TuneStore(3, cluster.Tuning{LeaderWeight: -1})
	require.ErrorContains(t, err, "must not be negative")
	_, err = m.DeleteStore(77, false)
	require.ErrorContains(t, err, "store 77 not found")
}

// The next leader knows that the default rule was removed.
func TestRemovedDefaultRuleStaysRemoved(t *testing.T) {
	d, m := bootstrapped(t)
	names := func(m *Term) (list []string) {
		for _, r := range m.Schedule.Rules().Rules() {
			list = append(list, r.Name())
		}
		return list
	}
	own := &placement.Rule{GroupID: "g", ID: "r", Role: placement.Voter, Count: 3}
	s, err := m.SetRules(Rules{Set: []*placement.Rule{own}, DropDefault: true})
	d.save(t, s, err)
	require.Equal(t, []string{"g/r"}, names(m))
	next := d.load(t, now())
	require.Equal(t, []string{"g/r"}, names(next))
	s, err = next.SetConfig(map[string]string{"leader-schedule-limit": "7"})
	d.save(t, s, err)
	require.Equal(t, []string{"g/r"}, names(d.load(t, now())), "another change of the configuration keeps that")
	s, err = next.SetRules(Rules{Drop: []string{"g/r"}})
	d.save(t, s, err)
	require.Equal(t, []string{"pd/default"}, names(d.load(t, now())))
}

// Rules that replace the default one must cover all keys: the default one would add its replicas to all of
// them.
func TestRulesInPlaceOfTheDefaultCoverAllKeys(t *testing.T) {
	d, m := bootstrapped(t)
	rule := func(id, start, end string) *placement.Rule {
		return &placement.Rule{
			GroupID: "pd", ID: id, Role: placement.Voter, Count: 3, StartKey: []byte(start), EndKey: []byte(end),
		}
	}
	_, err := m.SetRules(Rules{Set: []*placement.Rule{rule("all", "k", "")}, DropDefault: true})
	require.ErrorContains(t, err, "from the first key on, no rule asks for a voter")
	s, err := m.SetRules(Rules{Set: []*placement.Rule{rule("all", "", "")}, DropDefault: true})
	d.save(t, s, err)
	_, err = m.SetRules(Rules{Set: []*placement.Rule{rule("all", "k", "")}})
	require.ErrorContains(t, err, "rule pd/default does not hold beside these rules")
	require.Len(t, m.Schedule.Rules().For([]byte("z")), 1)
	s, err = m.SetRules(Rules{Set: []*placement.Rule{rule("all", "k", ""), rule("gap", "", "k")}})
	d.save(t, s, err)
	for _, key := range []string{"", "k"} {
		require.Len(t, d.load(t, now()).Schedule.Rules().For([]byte(key)), 1, "three replicas, not six")
	}
}

// A drained store becomes a tombstone when it is empty, and cannot come back. The store itself must report in
// this term that it is empty: it may have a region that no leader has reported yet.
func TestDrainedStoreIsBuried(t *testing.T) {
	d, m := bootstrapped(t)
	_, err := m.RegionHeartbeat(report(first(), 5), now())
	require.NoError(t, err)
	s, err := m.DeleteStore(1, false)
	d.save(t, s, err)
	s, err = m.FinishRemovals(now())
	require.NoError(t, err)
	require.Nil(t, s, "it holds a region")
	moved := &metapb.Region{
		Id: 2, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 3},
		Peers: []*metapb.Peer{{Id: 9, StoreId: 2}},
	}
	_, err = m.RegionHeartbeat(report(moved, 6), now())
	require.NoError(t, err)
	m = d.load(t, now())
	_, err = m.RegionHeartbeat(report(moved, 6), now())
	require.NoError(t, err)
	s, err = m.FinishRemovals(now())
	require.NoError(t, err)
	require.Nil(t, s, "it has not reported to this leader yet")
	beat(t, m, 1, cluster.StoreStats{RegionCount: 1}, now())
	s, err = m.FinishRemovals(now())
	require.NoError(t, err)
	require.Nil(t, s, "it has a region that no leader has reported")
	beat(t, m, 1, cluster.StoreStats{}, now())
	s, err = m.FinishRemovals(now())
	d.save(t, s, err)
	require.Equal(t, cluster.Tombstone, m.Cluster.Store(1).State(t0))
	var buried *cluster.TombstoneError
	_, err = m.StoreHeartbeat(1, cluster.StoreStats{}, latest(), now())
	require.ErrorAs(t, err, &buried)
	_, err = m.ReviveStore(1)
	require.ErrorAs(t, err, &buried)
	d.save(t, m.ForgetTombstones(), nil)
	require.Nil(t, m.Cluster.Store(1))
	require.Nil(t, d.load(t, now()).Cluster.Store(1))
	require.Nil(t, m.ForgetTombstones())
}

// Pending regions are saved in the order of their first change, and only the newest state of each.
func TestBehindKeepsTheNewestOfEach(t *testing.T) {
	b := newBehind()
	a, c := &metapb.Region{Id: 5}, &metapb.Region{Id: 4}
	b.put(5, &metapb.Region{Id: 5, StartKey: []byte("old")})
	b.put(4, c)
	b.put(5, a)
	b.put(4, nil)
	m := &Term{behind: b}
	require.Equal(t, []Op{{regionKey(5), mustMarshal(a)}, {Key: regionKey(4)}}, m.PendingRegions().Ops)
}

// One batch is written at a time. A region that changes in the meantime is in the next one.
func TestPendingRegionsAreSavedInBatches(t *testing.T) {
	m := &Term{behind: newBehind()}
	for id := range uint64(regionsPerSave + 1) {
		m.behind.put(id, nil)
	}
	first := m.PendingRegions()
	require.Len(t, first.Ops, regionsPerSave)
	m.behind.put(0, nil)
	require.Nil(t, m.PendingRegions())
	first.Done(t0)
	require.Equal(t, []Op{{Key: regionKey(regionsPerSave)}, {Key: regionKey(0)}}, m.PendingRegions().Ops)
}

func TestSplitTakesAllItsIDsAtOnce(t *testing.T) {
	_, m := bootstrapped(t)
	_, _, err := m.Split(&metapb.Region{Id: 99}, 1)
	require.EqualError(t, err, "region 99 not found")
	list, s, err := m.Split(first(), 2)
	require.NoError(t, err)
	require.Nil(t, s)
	require.Equal(t, []SplitIDs{{Region: 1, Peers: []uint64{2}}, {Region: 3, Peers: []uint64{4}}}, list)
}

// P1, P2: ids and timestamps only increase, through failovers at any point of a save, durable or not,
// provided that saves are serialized.
func TestGrantsOnlyGrow(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		d := durable{}
		at := now()
		m := d.load(r, at)
		var lastID, lastStamp uint64
		allocate := func(ask func() (*Save, error)) bool {
			for {
				s, err := ask()
				require.NoError(r, err)
				if s == nil {
					return true
				}
				switch rapid.IntRange(0, 5).Draw(r, "write") {
				case 0: // lost with its leader
					m = d.load(r, at)
					return false
				case 1: // durable, but the caller gets no answer
					d.write(s.Ops)
					m = d.load(r, at)
					return false
				}
				d.save(r, s, nil)
			}
		}
		for range rapid.IntRange(1, 100).Draw(r, "steps") {
			switch rapid.IntRange(0, 4).Draw(r, "what") {
			case 0:
				count := rapid.Uint64Range(1, 3000).Draw(r, "ids")
				var id uint64
				if allocate(func() (s *Save, err error) { id, s, err = m.AllocIDs(count); return s, err }) {
					require.Greater(r, id, lastID)
					lastID = id + count - 1
				}
			case 1:
				count := rapid.Uint32Range(1, oracle.MaxLogical-1).Draw(r, "timestamps")
				var physical, logical int64
				if allocate(func() (s *Save, err error) {
					physical, logical, s, err = m.Timestamps.Next(count, at)
					return s,
						err
				}) {
					stamp := uint64(physical)*oracle.MaxLogical + uint64(logical)
					require.Greater(r, stamp-uint64(count)+1, lastStamp)
					lastStamp = stamp
				}
			case 2:
				at.Wall = at.Wall.Add(time.Duration(rapid.Int64Range(-int64(time.Hour), int64(time.Hour)).Draw(r, "calendar")))
			case 3:
				m = d.load(r, at)
			default:
				s, err := m.RenewIDs(at)
				d.save(r, s, err)
				s, err = m.Timestamps.Renew(at)
				d.save(r, s, err)
			}
		}
	})
}

// If many barriers expire together, each Save removes a few of them, and none of them limits gc.
func TestClaimsThatEndTogether(t *testing.T) {
	d, m := bootstrapped(t)
	const services = 200
	for i := range services {
		d.save(t, m.SetServiceBarrier(fmt.Sprintf("s%03d", i), 10, 50, now()), nil)
	}
	d.save(t, m.SetServiceBarrier(api.GCWorker, math.MaxInt64, 100, now()), nil)
	require.Equal(t, uint64(50), m.LeastBarrier(now()).SafePoint)
	at := later(time.Minute)
	for i := range 10 {
		s := m.SetServiceBarrier("s100", 10, uint64(100+i), at) // its own barrier has also expired
		require.LessOrEqual(t, len(s.Ops), maxForgotten+1)
		d.save(t, s, nil)
		require.Equal(t, uint64(100), m.LeastBarrier(at).SafePoint)
	}
	require.Len(t, m.ServiceBarriers(at), 2)
	require.Len(t, d.load(t, now()).ServiceBarriers(now()), 2, "durable data holds no others either")
}

// P10: a barrier that its service removes is also removed for the next leader, even while many expired ones
// wait.
func TestRemovedClaimStaysRemoved(t *testing.T) {
	d, m := bootstrapped(t)
	for i := range 2 * maxForgotten {
		d.save(t, m.SetServiceBarrier(fmt.Sprintf("a%03d", i), 10, 50, now()), nil)
	}
	d.save(t, m.SetServiceBarrier("br", math.MaxInt64, 50, now()), nil)
	d.save(t, m.SetServiceBarrier("br", 0, 0, later(time.Minute)), nil)
	require.Empty(t, d[gcServicePrefix+"br"])
}

// Any number of tombstones can be removed, a limited number at a time.
func TestManyTombstonesAreForgotten(t *testing.T) {
	d, _ := bootstrapped(t)
	const buried = 120
	for id := uint64(10); id < 10+buried; id++ {
		meta := &metapb.Store{Id: id, Address: fmt.Sprint(id), Version: "8.5.0", State: metapb.StoreState_Tombstone}
		d.write([]Op{{storeKey(id), mustMarshal(meta)}})
	}
	m := d.load(t, now())
	require.Len(t, m.Cluster.Stores(), 3+buried)
	for s := m.ForgetTombstones(); s != nil; s = m.ForgetTombstones() {
		require.LessOrEqual(t, len(s.Ops), 4*maxForgotten, "a store has some keys")
		d.save(t, s, nil)
	}
	require.Len(t, m.Cluster.Stores(), 3)
	require.Len(t, d.load(t, now()).Cluster.Stores(), 3)
}
