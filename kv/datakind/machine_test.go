package datakind

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/registration"
)

const raw, txn, keyspaces = registration.RawData, registration.TxnData, registration.KeyspaceData

func started(c registration.Cluster) *Machine {
	m := New("")
	m.Hear(&c)
	m.Start()
	return m
}

func reports(m *Machine) (self registration.Store) {
	m.Describe(&self)
	return self
}

// logAt returns the findings of a store without data, whose only log has a last and an applied index.
func logAt(applied, last uint64) Findings {
	return Findings{Logs: map[uint64]machine.LogStatus{1: {Applied: applied, Last: last}}}
}

func TestTheFirstWriteClaimsItsKind(t *testing.T) {
	m := started(registration.Cluster{})
	held, claim, err := m.Serves(raw, false)
	require.Equal(t, []any{registration.Data(""), false, nil}, []any{held, claim, err})
	_, claim, _ = m.Serves(txn, true)
	require.True(t, claim)
	require.Equal(t, txn, reports(m).Claims)
	require.Equal(t, Effects{Record: true, Forget: true}, m.Hear(&registration.Cluster{Data: raw}), "another store was first")
	_, err = m.Claimed(txn)
	require.Equal(t, &OtherDataError{Wanted: txn, Holds: raw}, err)
}

// T15: a store serves nothing during emptying, even if it learns of it from the answer to its claim.
func TestNothingIsServedBetweenTwoKinds(t *testing.T) {
	m := started(registration.Cluster{})
	require.Equal(t, Effects{Forget: true}, m.Hear(&registration.Cluster{Data: txn, Emptying: 7}))
	_, err := m.Claimed(raw)
	require.ErrorIs(t, err, errEmptying)
	_, _, err = m.Serves(txn, false)
	require.ErrorIs(t, err, errEmptying)
	m.Hear(&registration.Cluster{Data: txn})
	_, _, err = m.Serves(raw, true)
	require.ErrorContains(t, err, "holds transactional data")
}

// If a leader has data, the first check shows that the cluster is not empty. A follower may have data only
// because it lacks a deletion.
func TestWhenAStoreIsEmptyOrFull(t *testing.T) {
	with := func(f Findings, leads bool) Findings { f.Data, f.Leads = "somewhere", leads; return f }
	for name, c := range map[string]struct {
		found       Findings
		empty, full int // the check that reports it
	}{
		"nothing":           {found: logAt(5, 5), empty: restingChecks + 1},
		"an unapplied log":  {found: logAt(4, 5)},
		"an unknown log":    {},
		"a leader's data":   {found: with(logAt(5, 5), true), full: 1},
		"a busy leader":     {found: with(logAt(4, 5), true), full: patientChecks + 1},
		"a follower's data": {found: with(logAt(5, 5), false), full: patientChecks + 1},
	} {
		m := started(registration.Cluster{Data: raw})
		m.Hear(&registration.Cluster{Data: raw, Emptying: 7})
		empty, full := 0, 0
		for i := 1; i < 20 && empty+full == 0; i++ {
			if m.Checked(m.Check(), c.found).Record {
				require.Empty(t, m.Held())
			}
			if self := reports(m); self.Emptied == 7 {
				empty = i
			} else if self.Full == 7 {
				full = i
			}
		}
		require.Equal(t, [2]int{c.empty, c.full}, [2]int{empty, full}, name)
	}
}

func TestASurveyOfAnEndedAttemptIsIgnored(t *testing.T) {
	m := started(registration.Cluster{Data: txn, Reserving: 7})
	c := m.Check()
	m.Hear(&registration.Cluster{Data: txn})
	require.Zero(t, m.Checked(c, logAt(5, 5)))
	require.False(t, m.Rejects())
}

func TestTheStepsToKeyspaces(t *testing.T) {
	m := started(registration.Cluster{Data: txn})
	m.Hear(&registration.Cluster{Data: txn, Reserving: 7})
	require.False(t, m.Rejects(), "an attempt that finds such keys changes nothing")
	c := m.Check()
	require.Equal(t, Effects{Drain: true}, m.Checked(c, logAt(5, 5)))
	require.True(t, m.Rejects())
	require.Zero(t, reports(m).Reserves)
	m.Drained(c)
	require.EqualValues(t, 7, reports(m).Reserves)

	early := m.Check() // this survey may miss the writes that other stores still accept
	m.Hear(&registration.Cluster{Data: txn, Reserving: 7, Reserved: true})
	m.Checked(early, logAt(5, 5))
	for _, f := range []Findings{{}, logAt(5, 9), logAt(8, 12), {}} {
		m.Checked(m.Check(), f)
		require.Zero(t, reports(m).Emptied)
	}
	m.Checked(m.Check(), logAt(9, 15))
	require.EqualValues(t, 7, reports(m).Emptied)

	_, _, err := m.Serves(keyspaces, false)
	require.ErrorIs(t, err, errReserving)
	require.True(t, started(registration.Cluster{Data: txn, Reserving: 7}).Rejects(), "after a restart")
}

func TestSurvey(t *testing.T) {
	db, middle := memdb.New(), keys.EncodeBytes(nil, []byte("m"))
	batch := db.NewBatch()
	batch.Put(engine.Lock, keys.EncodeBytes(nil, []byte("a")), []byte("lock"))
	batch.Put(engine.Write, keys.Version(keys.EncodeBytes(nil, []byte("x1")), 9), []byte("record"))
	require.NoError(t, batch.Commit(false))
	s := Store{
		Data:    db,
		Inspect: func(id uint64) *machine.PeerReport { return &machine.PeerReport{Log: machine.LogStatus{Last: id}} },
		Views: func(visit func(uint64, *machine.RegionView) bool) {
			visit(2, &machine.RegionView{Region: &metapb.Region{Id: 2, StartKey: middle}, Initialized: true})
			visit(1, &machine.RegionView{Region: &metapb.Region{Id: 1, EndKey: middle}, Initialized: true, IsLeader: true})
		},
	}
	require.Equal(t,
		Findings{map[uint64]machine.LogStatus{1: {Last: 1}, 2: {Last: 2}}, "column family lock of region 1", true},
		Survey(started(registration.Cluster{Data: txn, Emptying: 7}).Check(), s))
	require.Equal(t, Findings{map[uint64]machine.LogStatus{2: {Last: 2}}, `the key "x1" in region 2`, false},
		Survey(started(registration.Cluster{Data: txn, Reserving: 7}).Check(), s))
}
