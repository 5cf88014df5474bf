package metrics_test

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/metrics"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// leading leads a simulated cluster.
type leading struct{ c *schedsim.Cluster }

func (l leading) Leader() metrics.Leader { return l }
func (leading) Group() metrics.Group     { return nil }

func (l leading) Read(f func(*machine.Term)) { f(l.c.Term) }

func (l leading) Now() machine.Now {
	return machine.Now{Now: l.c.Now(), LeaseEnd: l.c.Now().Add(time.Hour), Wall: l.c.Now()}
}
func (l leading) Health() api.Health { return view.Examine(l, nil) }

func (l leading) Act(f func(*machine.Term, machine.Now) error) error { return f(l.c.Term, l.Now()) }
func (leading) TimestampsAhead() time.Duration                       { return 0 }

// countersOf returns the values of a counter by its labels.
func countersOf(t *testing.T, reg *prometheus.Registry, name string) map[string]float64 {
	families, err := reg.Gather()
	require.NoError(t, err)
	values := make(map[string]float64)
	for _, f := range families {
		if f.GetName() != name {
			continue
		}
		for _, one := range f.Metric {
			var labels []string
			for _, l := range one.Label {
				labels = append(labels, l.GetName()+"="+l.GetValue())
			}
			values[strings.Join(labels, " ")] = one.GetCounter().GetValue()
		}
	}
	return values
}

// Successful moves of hot peers and leaders are counted for their source and target stores.
func TestHotMovesAreCountedByStore(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 2)
	m, reg := metrics.New(leading{c}), prometheus.NewRegistry()
	require.NoError(t, m.Register(reg))
	for _, store := range []uint64{1, 2} {
		m.StoreHeartbeat(store, time.Now())
	}
	for _, ended := range []operator.Record{
		{Desc: "hot-read", Brief: "transfer hot read leader: store 1 to 2", Status: operator.Success, From: 1, To: 2},
		{Desc: "hot-write", Brief: "mv peer: store [2] to [1]", Status: operator.Success, From: 2, To: 1},
		{Desc: "hot-write", Brief: "mv peer: store [2] to [1]", Status: operator.Timeout, From: 2, To: 1},
		{Desc: "balance-region", Brief: "mv peer: store [2] to [1]", Status: operator.Success, From: 2, To: 1},
	} {
		m.OperatorEnded(ended, nil)
	}
	all, moves := countersOf(t, reg, "pd_scheduler_hot_region_direction"), map[string]float64{}
	for labels, n := range all {
		if n > 0 {
			moves[labels] = n
		}
	}
	require.Len(t, all, 16, "each store also has the moves without an event")
	require.Equal(t, map[string]float64{
		"dim=byte direction=out rw=read store=store-1 type=transfer-leader": 1,
		"dim=byte direction=in rw=read store=store-2 type=transfer-leader":  1,
		"dim=byte direction=out rw=write store=store-2 type=move-peer":      1,
		"dim=byte direction=in rw=write store=store-1 type=move-peer":       1,
	}, moves)

	require.NoError(t, c.Save(c.Term.DeleteStore(2, false)))
	require.True(t, c.Run(time.Minute, func() bool { return c.Term.Cluster.Store(2).State(c.Now()) == cluster.Tombstone }))
	m.StoreHeartbeat(2, time.Now()) // the sender does not know yet
	for labels := range countersOf(t, reg, "pd_scheduler_hot_region_direction") {
		require.NotContains(t, labels, "store-2", "what a removed store did goes with it")
	}
	require.Len(t, countersOf(t, reg, "pd_scheduler_hot_region_direction"), 8)
}
