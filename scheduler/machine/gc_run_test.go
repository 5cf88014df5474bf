package machine

import (
	"math"
	"testing"
	"time"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/oracle"
)

// timestamp returns the first timestamp at a time.
func timestampAt(at time.Time) uint64 { return uint64(at.UnixMilli()) * oracle.MaxLogical }

// collecting returns a cluster that keeps data readable for 5 minutes.
func collecting(t *testing.T) (durable, *Term) {
	d, m := transactional(t)
	m.gcConfig = GCConfig{Enable: true, LifeTime: 5 * time.Minute}
	m.gcRun.due = now().Now.Add(5 * time.Minute)
	return d, m
}

// hear makes every store reject reads below a timestamp.
func hear(t *testing.T, m *Term, point uint64, at Now) {
	for _, s := range m.Cluster.Stores() {
		self := registration.Store{Level: feature.Latest, SafePoint: point}
		save, err := m.StoreHeartbeat(s.ID(), cluster.StoreStats{}, self, at)
		require.NoError(t, err)
		require.Nil(t, save)
	}
}

// A run of gc continues only when the previous step has ended, and another one begins some minutes later.
func TestTheStepsOfACollection(t *testing.T) {
	d, m := collecting(t)
	collect := func(at Now) api.GCStep {
		s, err := m.AdvanceGC(at)
		require.NoError(t, err)
		if s != nil {
			d.save(t, s, nil)
		}
		return m.GCRun().Step
	}
	require.Equal(t, api.NotCollected, collect(later(4*time.Minute)))
	at := later(5 * time.Minute)
	require.Equal(t, api.TellStores, collect(at))
	point := timestampAt(now().Wall)
	require.Equal(t, [2]uint64{point, 0}, points(t, d, m))
	hear(t, m, point-1, at)
	require.Equal(t, api.TellStores, collect(at), "stores still read below it")
	hear(t, m, point, at)
	require.Equal(t, api.ResolveLocks, collect(at))
	require.Equal(t, api.ResolveLocks, collect(later(time.Hour)), "locks may be left")
	s, err := m.BeginGC(0, at)
	require.NoError(t, err)
	require.Nil(t, s, "one run at a time")
	require.Equal(t, [2]uint64{point, 0}, points(t, d, m))
	m.GCWaits(errors.New("no leader"))
	require.Equal(t, "no leader", m.GCRun().Error)
	d.save(t, m.EndGC(7, nil), nil)
	require.Equal(t, [2]uint64{point, point}, points(t, d, m))
	require.Equal(t, GCRun{
		Step: api.Collected, Target: point, Point: point, Ended: 7, due: later(8 * time.Minute).Now,
	}, m.GCRun())

	require.Equal(t, api.Collected, collect(later(7*time.Minute)))
	at = later(8 * time.Minute)
	require.Equal(t, api.TellStores, collect(at))
	hear(t, m, math.MaxUint64, at)
	require.Equal(t, api.ResolveLocks, collect(at))
	require.Nil(t, m.EndGC(0, errors.New("no answer")))
	require.Equal(t, api.CollectFails, m.GCRun().Step)
	require.Equal(t, point, m.SafePoint(), "locks may be left")

	at = later(11 * time.Minute)
	require.Equal(t, api.TellStores, collect(at))
	require.Equal(t, "no answer", m.GCRun().LastFailure, "the health reports it until a run succeeds")
	require.Equal(t, api.ResolveLocks, collect(at))
	d.save(t, m.EndGC(0, nil), nil)
	require.Empty(t, m.GCRun().LastFailure)
}

func TestACollectionNamesTheSilentStoreForWhichItWaits(t *testing.T) {
	d, m := collecting(t)
	hear(t, m, 0, now())
	s, err := m.BeginGC(0, now())
	d.save(t, s, err)
	runAfter := func(silence time.Duration) GCRun {
		m.now = later(silence)
		_, err := m.AdvanceGC(m.now)
		require.NoError(t, err)
		return m.GCRun()
	}
	require.Empty(t, runAfter(time.Second).Error, "the store has had no time to report")
	require.Contains(t, runAfter(time.Minute).Error, "store 1 does not report")
	require.Equal(t, api.ResolveLocks, runAfter(clientsKnow).Step)
	require.Empty(t, m.GCRun().Error)
}

// A barrier limits the scheduler's gc, as it limits a client's.
func TestACollectionStopsAtBarriers(t *testing.T) {
	d, m := collecting(t)
	s, err := m.SetBarrier("backup", 600, 50, now())
	d.save(t, s, err)
	s, err = m.BeginGC(0, now())
	d.save(t, s, err)
	run := m.GCRun()
	require.Equal(t, uint64(50), run.Point)
	require.Equal(t, timestampAt(now().Wall)+1, run.Target, "the last commit's records go, too")
	require.Equal(t, `barrier "backup" at 50`, run.HeldBy)
	_, err = m.BeginGC(-time.Second, now())
	require.ErrorContains(t, err, "must be 0 or more")
}

// A run that may delete nothing ends at once, because its safe point is 0, and no transaction began before
// that.
func TestACollectionThatKeepsEverything(t *testing.T) {
	d, m := collecting(t)
	s, err := m.BeginGC(100*365*24*time.Hour, now())
	require.NoError(t, err)
	require.Nil(t, s)
	require.Equal(t, api.Collected, m.GCRun().Step)
	s, err = m.SetBarrier("archive", 600, 0, now())
	d.save(t, s, err)
	s, err = m.BeginGC(0, now())
	require.NoError(t, err)
	require.Nil(t, s)
	require.Equal(t, api.Collected, m.GCRun().Step)
	require.Equal(t, `barrier "archive" at 0`, m.GCRun().HeldBy)
	require.Equal(t, [2]uint64{0, 0}, points(t, d, m))
}

// A client that has run gc remains the collector, however long it pauses: it may keep older versions than the
// scheduler would. An administrator hands gc back.
func TestAClientStaysTheCollector(t *testing.T) {
	const address = "10.0.0.5:4321"
	for name, calls := range map[string]func(*Term, Now) (*Save, error){
		"one safe point": func(m *Term, at Now) (*Save, error) { return m.RaiseSafePoint(10, at), nil },
		"TiDB": func(m *Term, at Now) (*Save, error) {
			return m.SetServiceBarrier(api.GCWorker, math.MaxInt64, 10, at), nil
		},
		"two safe points": func(m *Term, at Now) (*Save, error) {
			_, _, s, err := m.AdvanceTxnSafePoint(10, at)
			return s, err
		},
	} {
		d, m := collecting(t)
		m.CalledBy(address, nil)
		s, err := calls(m, later(4*time.Minute))
		d.save(t, s, err)
		at := later(100 * time.Hour)
		for _, m := range []*Term{m, d.load(t, later(5*time.Minute)), d.load(t, at)} {
			s, err = m.AdvanceGC(at)
			require.NoError(t, err)
			require.Nil(t, s, name)
			require.Equal(t, address, m.Collector().Client)
			require.Equal(t, 100*time.Hour-4*time.Minute, Silence(m.Collector(), at))
		}
		s, err = m.BeginGC(time.Hour, at)
		d.save(t, s, err)
		require.Equal(t, api.TellStores, m.GCRun().Step, "on demand the scheduler collects all the same")
		m.EndGC(0, errors.New("no answer"))

		s, err = m.ResumeCollecting(at)
		d.save(t, s, err)
		require.Nil(t, d.load(t, at).Collector())
		s, err = m.AdvanceGC(at)
		d.save(t, s, err)
		require.Equal(t, timestampAt(at.Wall.Add(-5*time.Minute)), m.TxnSafePoint())
	}
}

// A client whose request is rejected, because the safe point is already higher, wants to keep older versions.
// The next leader must know of it, too.
func TestARefusedClientIsTheCollector(t *testing.T) {
	d, m := collecting(t)
	s, err := m.BeginGC(0, now())
	d.save(t, s, err)
	var order Sequencer
	r := new(Request)
	ask := func(at Now) (*Save, error) {
		_, _, s, err := m.AdvanceTxnSafePoint(10, at)
		return s, err
	}
	require.Equal(t, Write, order.Next(r, ask, now()))
	d.write(r.Save.Ops)
	require.Equal(t, Answer, order.Next(r, ask, now()))
	require.ErrorContains(t, r.Result(t0, t0), "cannot go back to 10")
	require.NotNil(t, m.Collector())
	require.NotNil(t, d.load(t, later(time.Hour)).Collector())
}

// An earlier release has recorded the time of a client's last call, or of a recovery. After an hour its
// scheduler has run gc by itself.
func TestCollectorsOfAnEarlierRelease(t *testing.T) {
	called := later(-3 * time.Hour)
	for name, c := range map[string]struct {
		point   time.Time
		began   Now
		collect bool
	}{
		"a client collects":                  {called.Wall.Add(-10 * time.Minute), later(-100 * time.Hour), false},
		"the scheduler has collected since":  {called.Wall.Add(50 * time.Minute), later(-100 * time.Hour), true},
		"the lost schedulers were recovered": {called.Wall.Add(-10 * time.Minute), called, true},
	} {
		d, _ := collecting(t)
		d.write([]Op{
			{clientCollectsKey, mustJSON(called.Wall.Unix())}, {BootstrapTimeKey, bigEndian(uint64(c.began.Wall.UnixNano()))},
		})
		d.write(txnPointOps(timestampAt(c.point)))
		require.Equal(t, c.collect, d.load(t, now()).Collector() == nil, name)
	}
	// A leader of that release may receive calls while a group is upgraded.
	d, m := collecting(t)
	m.CalledBy("10.0.0.5:4321", nil)
	d.save(t, m.RaiseSafePoint(10, later(-50*time.Hour)), nil)
	d.write([]Op{{clientCollectsKey, mustJSON(called.Wall.Unix())}})
	require.Equal(t, api.Collector{Client: "10.0.0.5:4321", Called: timestampAt(called.Wall)}, *d.load(t, now()).Collector())
}

// Lost schedulers are recovered without the barriers of clients, which have an hour to set them again.
func TestClientsHaveTimeAfterARecovery(t *testing.T) {
	d, _ := collecting(t)
	d.write([]Op{{clientCollectsKey, mustJSON(wall.Unix())}, {BootstrapTimeKey, bigEndian(uint64(wall.UnixNano()))}})
	m := d.load(t, later(10*time.Minute))
	m.gcConfig = GCConfig{Enable: true, LifeTime: 5 * time.Minute}
	require.False(t, m.GCDue(later(59*time.Minute)))
	s, err := m.BeginGC(0, later(30*time.Minute))
	d.save(t, s, err)
	m.EndGC(0, errors.New("no answer"))
	require.False(t, m.GCDue(later(59*time.Minute)), "a run on demand does not take the time away")
	require.True(t, m.GCDue(later(time.Hour)))
}

// The scheduler's clock was 8 hours ahead, and is correct again. Timestamps are still ahead, so both the runs
// of the scheduler and the calls of clients must be measured with timestamps.
func TestCollectionAfterTheClockWasAhead(t *testing.T) {
	d, m := collecting(t)
	ahead := now()
	ahead.Timestamp = timestampAt(wall.Add(8 * time.Hour))
	s, err := m.BeginGC(5*time.Minute, ahead)
	d.save(t, s, err)
	require.Equal(t, timestampAt(wall.Add(8*time.Hour-5*time.Minute)), m.TxnSafePoint())
	m.EndGC(0, errors.New("no answer"))

	ahead.Timestamp += 7
	s, err = m.BeginGC(0, ahead)
	d.save(t, s, err)
	require.Equal(t, ahead.Timestamp+1, m.TxnSafePoint(), "all that was written until now")

	ahead.Timestamp += timestamp.Span(time.Hour)
	reached, _, s, err := m.AdvanceTxnSafePoint(ahead.Timestamp, ahead)
	d.save(t, s, err)
	require.Equal(t, ahead.Timestamp, reached)
}

// Raw clusters have no old versions, and a scheduler with gc disabled runs it only on demand.
func TestNothingToCollect(t *testing.T) {
	_, raw := bootstrapped(t)
	raw.gcConfig = GCConfig{Enable: true}
	s, err := raw.AdvanceGC(later(time.Hour))
	require.NoError(t, err)
	require.Nil(t, s)
	_, err = raw.BeginGC(0, now())
	require.ErrorContains(t, err, "nothing to collect")

	d, m := collecting(t)
	m.gcConfig.Enable = false
	s, err = m.AdvanceGC(later(time.Hour))
	require.NoError(t, err)
	require.Nil(t, s)
	s, err = m.BeginGC(time.Minute, now())
	d.save(t, s, err)
	require.Equal(t, api.TellStores, m.GCRun().Step)
}

// A jump of the timestamps, as a restore makes, does not shorten the life time of versions.
func TestAJumpOfTimestampsAgesNoVersion(t *testing.T) {
	d, m := collecting(t)
	const jump = 24 * time.Hour
	target := func(after, ahead time.Duration) uint64 {
		at := later(after)
		at.Timestamp += timestamp.Span(ahead)
		s, err := m.AdvanceGC(at)
		require.NoError(t, err)
		if s != nil {
			d.save(t, s, nil)
			m.gcRun.Step = api.Collected
		}
		return m.GCRun().Target
	}
	target(3*time.Minute, 0)
	target(4*time.Minute, jump)
	require.Equal(t, later(0).Timestamp, target(5*time.Minute, jump))
	require.Equal(t, later(5*time.Minute+jump).Timestamp, target(10*time.Minute, jump))
}
