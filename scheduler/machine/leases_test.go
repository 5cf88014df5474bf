package machine

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func useLeases(t *testing.T, d durable, m *Term, keyspace string, at Now) api.LeaseUse {
	use, s, err := m.UseLeases(keyspace, at)
	d.save(t, s, err)
	return use
}

// sweptAt returns the marks that the sweeper gets after the next upkeep.
func sweptAt(t *testing.T, d durable, m *Term, at Now) []api.LeaseMark {
	s, err := m.TendLeases(at)
	d.save(t, s, err)
	return m.ReportLeases(nil, at)
}

func TestOnlyKeyspacesWithLeasesAreSwept(t *testing.T) {
	d, m := unused(t)
	shop := api.LeaseMark{Keyspace: "shop", ID: create(t, d, m, "shop")}
	require.Empty(t, sweptAt(t, d, m, now()))
	require.NotContains(t, d, leasesKey)
	useLeases(t, d, m, "shop", now())
	m = d.load(t, now())
	emptyAfter := func(passed time.Duration) []api.LeaseMark {
		m.ReportLeases(map[api.LeaseMark]api.LeaseReport{shop: {EmptyAt: later(passed).Timestamp}}, later(passed))
		return sweptAt(t, d, m, later(passed))
	}
	require.Equal(t, []api.LeaseMark{shop}, emptyAfter(keepMark), "a client of the former leader may still commit")
	useLeases(t, d, m, "shop", later(keepMark))
	require.NotEmpty(t, emptyAfter(2*keepMark))
	require.Empty(t, emptyAfter(2*keepMark+time.Second))

	useLeases(t, d, m, "shop", now())
	setState(t, d, m, "shop", api.KeyspaceDisabled)
	require.Empty(t, sweptAt(t, d, m, now()))
	setState(t, d, m, "shop", api.KeyspaceEnabled)
	require.NotEmpty(t, sweptAt(t, d, m, now()))
	confirm(t, d, m, 1, registration.Store{}, now())
	setState(t, d, m, "shop", api.KeyspaceDisabled, api.KeyspaceArchived)
	require.Empty(t, sweptAt(t, d, m, now()))
	require.NotContains(t, string(d[leasesKey]), "shop")

	d.write([]Op{leaseMarks{Lost: true}.op()})
	require.Len(t, sweptAt(t, d, d.load(t, now()), now()), 2, "recovered schedulers look into all keyspaces")
}

func TestARestoreSuspendsTheLeasesOfItsKeyspace(t *testing.T) {
	d, m := unused(t)
	create(t, d, m, "shop")
	const barrier = api.RestoreBarrier + "b.shop"
	d.save(t, m.SetServiceBarrier(barrier, 3600, now().Timestamp, now()), nil)
	d.save(t, m.SetServiceBarrier(api.RestoreBarrier+"b-from-1-to-2", 3600, now().Timestamp, now()), nil)
	other := useLeases(t, d, m, "", now()).LeaseMark
	_, err := m.SuspendLeases(api.SuspendLeases{Keyspaces: []string{"shop"}, Above: later(time.Hour).Timestamp}, now())
	require.ErrorContains(t, err, "expire early")
	s, err := m.SuspendLeases(api.SuspendLeases{Keyspaces: []string{"shop"}, Above: now().Timestamp}, now())
	d.save(t, s, err)

	m = d.load(t, now())
	require.Equal(t, []api.LeaseMark{other}, sweptAt(t, d, m, now()))
	d.save(t, m.SetServiceBarrier(barrier, 0, 0, now()), nil)
	end := later(time.Minute)
	require.Len(t, sweptAt(t, d, m, end), 2)
	require.Equal(t, end.Timestamp+1, useLeases(t, d, d.load(t, now()), "shop", later(time.Hour)).Restored)
}

func TestRaisedTimestampsSurviveTheTerm(t *testing.T) {
	d, m := unused(t)
	_, err := m.Timestamps.Raise(later(2*maxRaise).Timestamp, now())
	require.ErrorContains(t, err, "more than a year ahead")
	for _, above := range []Now{later(time.Hour), later(time.Hour), now()} {
		s, err := m.Timestamps.Raise(above.Timestamp, now())
		d.save(t, s, err)
	}
	require.Greater(t, m.Timestamps.Ahead(wall), time.Hour)
	require.Greater(t, d.load(t, now()).Timestamps.Ahead(wall), time.Hour)
}

// A recovery skips a minute of timestamps. The sweeper and clients learn how much of it real time has not
// made up for yet, and gc keeps that much more.
func TestARecoveryAgesNothing(t *testing.T) {
	force := func(d durable) {
		forced := cfg
		forced.Forced = true
		l := NewLoader(forced, now().Now)
		for _, key := range slices.Sorted(maps.Keys(d)) {
			require.NoError(t, l.Take(key, d[key]))
		}
		_, save := l.Term(now())
		d.save(t, save, nil)
	}
	rebuild := func(d durable) {
		heard := d.load(t, now()).ClusterLevel()
		heard.IDBound, heard.TimeBound = 1000, uint64(now().Wall.UnixMilli())
		_, ops, err := Recovered([]registration.Record{{ClusterID: 7, StoreID: 1, Heard: heard}}, now().Wall)
		require.NoError(t, err)
		clear(d)
		d.write(ops)
	}
	for _, recoveries := range [][]func(durable){{force}, {force, force}, {rebuild}} {
		d, m := unused(t)
		create(t, d, m, "shop")
		useLeases(t, d, m, "", now())
		for _, recovery := range recoveries {
			recovery(d)
		}
		m, at := d.load(t, now()), now()
		at.Timestamp = m.Timestamps.Latest(at)
		skipped := timestamp.Elapsed(now().Timestamp, at.Timestamp)
		require.GreaterOrEqual(t, skipped, forcedAhead)
		marks := slices.Concat(m.ReportLeases(nil, at), sweptAt(t, d, m, at))
		for _, mark := range append(marks, useLeases(t, d, m, "", at).LeaseMark) {
			require.InDelta(t, skipped, timestamp.Elapsed(at.Timestamp, mark.CaughtUp), float64(10*time.Second))
		}

		m.collector, m.gcRun.due, m.gcConfig = nil, at.Now, GCConfig{Enable: true, LifeTime: time.Minute}
		s, err := m.AdvanceGC(at)
		d.save(t, s, err)
		require.InDelta(t, time.Minute, timestamp.Elapsed(m.GCRun().Target, now().Timestamp), float64(10*time.Second))
	}
}
