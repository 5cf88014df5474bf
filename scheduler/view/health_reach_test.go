package view_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

func TestHealthLeadsFromRefusedStoresToTheRecovery(t *testing.T) {
	c := threeStores()
	l := leader{c}
	knock := func() {
		c.Term.NoteRefused(registration.Seeker{ClusterID: 9, StoreID: 5}, l.Now())
		c.Term.NoteRefused(registration.Seeker{ClusterID: 9, StoreID: 4, StatusAddress: "s4:20180"}, l.Now())
	}
	knock()
	require.Equal(t, api.Risk, l.Health().Level)
	c.Run(2*time.Minute, nil)
	require.Equal(t, api.Well, l.Health().Level)

	c.Term, _ = machine.NewLoader(machine.Config{ClusterID: 2, TimestampWindow: time.Second}, c.Now()).Term(l.Now())
	knock()
	h := l.Health()
	require.Equal(t, api.Unavailable, h.Level)
	require.Equal(t, "stores 4, 5 of another cluster (9) are refused", h.Headline)
	require.Contains(t, h.Findings[0].Do, "`shoal scheduler recover --from s4:20180`")
}

func TestHealthWithoutAnyReport(t *testing.T) {
	c := threeStores()
	for id := range uint64(3) {
		c.Kill(id + 1)
	}
	c.Run(time.Minute, nil)
	h := leader{c}.Health()
	require.Equal(t, api.Unavailable, h.Level)
	require.Equal(t, "no store reports", h.Headline)
}

func TestHealthNamesAStoreThatIsCutOff(t *testing.T) {
	c := threeStores()
	for _, known := range c.Term.Cluster.Scan(nil, nil, 0) {
		r := *known
		r.Leader, r.Down = r.OnStore(1), []cluster.DownPeer{{Peer: r.OnStore(3), Seconds: 25}}
		require.NoError(t, c.Report(&r))
	}
	require.Contains(t, leader{c}.Health().Headline, "store 3 is cut off from the other stores")

	c = threeStores()
	c.Kill(3)
	for range 30 {
		c.Run(time.Second, nil)
		require.NotContains(t, leader{c}.Health().Headline, "cut off", "a dead store")
	}
}

// Leaders report a dead store's replicas long before the scheduler counts the store as silent.
func TestHealthNamesAStoreThatHasJustDied(t *testing.T) {
	c := threeStores()
	c.Kill(3)
	c.Run(6*time.Second, nil)
	r := *c.Term.Cluster.Scan(nil, nil, 1)[0]
	r.Leader, r.Down = r.OnStore(1), []cluster.DownPeer{{Peer: r.OnStore(3), Seconds: 6}}
	require.NoError(t, c.Report(&r))
	h := leader{c}.Health()
	require.Regexp(t, `store 3 at s3 does not answer the other stores; .* under-replicated`, h.Headline)
	require.Equal(t, []uint64{3}, h.Findings[0].Missing)
	require.Equal(t, "start store 3 again if it does not run", h.Findings[0].Do)
}

func TestHealthNamesAnInterruptedBackup(t *testing.T) {
	const name, finding = api.BackupBarrier + "a", "an interrupted backup holds gc back"
	c := threeStores()
	l := leader{c}
	began := l.Now()
	require.NoError(t, c.Save(c.Term.SetServiceBarrier(name, int64(api.BackupFor.Seconds()), began.Timestamp, began), nil))
	c.Run(2*time.Minute, nil)
	require.NotContains(t, l.Health().Headline, finding)
	c.Run(10*time.Minute, nil)
	require.Contains(t, l.Health().Headline, finding)
	complete := api.BackupReport{Destination: "d", Backup: began.Timestamp, Barriers: []string{name}}
	require.NoError(t, c.Save(c.Term.ReportBackup(complete, l.Now())))
	require.NotContains(t, l.Health().Headline, finding)
}
