package view_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/view"
)

func TestHealthNoticesASweeperThatHasStopped(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 3)
	c.Run(time.Minute, nil)
	l := leader{c}
	_, save, err := c.Term.CreateKeyspace(api.NewKeyspace{Name: "shop"}, l.Now())
	require.NoError(t, c.Save(save, err))
	use, save, err := c.Term.UseLeases("DEFAULT", l.Now())
	require.NoError(t, c.Save(save, err))
	reports, at := map[api.LeaseMark]api.LeaseReport{use.LeaseMark: {Leases: 7, Overdue: 40 * time.Second}}, l.Now()
	c.Term.ReportLeases(reports, at)
	require.NotContains(t, view.Examine(l, nil).Headline, "overdue")

	at.Now = at.Now.Add(-30 * time.Second)
	c.Term.ReportLeases(reports, at)
	h := view.Examine(l, nil)
	require.Contains(t, h.Headline, `overdue in keyspace "DEFAULT"`)
	require.Equal(t, api.Leases{Count: 7, OverdueSeconds: 70}, h.Leases)
}
