package replica_test

import (
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// After an error of a store, the manual says to close the host and to start it again.
func TestHostStartsAgainWithItsRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, registry := newStores(t), prometheus.NewRegistry()
		r := newRig(t)
		metrics := func(c *replica.Config) { c.Metrics = prometheus.WrapRegistererWithPrefix("my_", registry) }
		config := func(c *replica.Config) { s.all(c); metrics(c) }
		m := r.foundOn(config)
		r.apply(m, "a")
		require.NoError(t, m.Close())
		s.fault.Store("damaged entry")
		_, err := r.tryOn("a:1", config)
		require.ErrorContains(t, err, "damaged bytes")
		s.fault.Store("")
		r.expect(r.startOn("a:1", config), "a")
		n, err := testutil.GatherAndCount(registry, "my_shoal_replica_role_changes_total")
		require.NoError(t, err)
		require.Equal(t, 3, n)
		require.Panics(t, func() { r.startOn("b:1", metrics) }, "a running host keeps its metrics")
	})
}

func TestLostEntriesGetTheAdviceOfThisPackage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStores(t)
		r := newRig(t)
		m := r.foundOn(s.all)
		for range 5 {
			r.apply(m, "a")
		}
		require.NoError(t, m.Close())
		logs, err := s.Logs()
		require.NoError(t, err)
		log := max(logs[0], logs[1])
		state, err := s.State(log)
		require.NoError(t, err)
		first, err := s.Entries(log, state.First, state.First+1, 1)
		require.NoError(t, err)
		require.NoError(t, s.Write([]replica.LogUpdate{{Log: log, Entries: first}}, true))

		_, err = r.tryOn("a:1", s.all)
		require.ErrorContains(t, err, "Config.Log has lost writes")
		require.NotContains(t, err.Error(), "shoal ctl")
	})
}
