// Package sharing (internal) has the tests of a shared cluster, which needs a TestMain.
package sharing

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
)

// recipe: library/shoaltest.md

var shared *shoaltest.Shared

func TestMain(m *testing.M) {
	shared = shoaltest.StartShared(shoaltest.Stores(1))
	defer shared.Close()
	m.Run()
}

func TestVisits(t *testing.T) {
	db, err := shoal.Open(t.Context(), []string{shared.PD()}, shoal.Options{Keyspace: shared.Keyspace(t)})
	require.NoError(t, err)
	defer db.Close()
	visits, err := db.AddWithTTL(t.Context(), []byte("visits"), 1, time.Hour)
	require.NoError(t, err)
	require.EqualValues(t, 1, visits)
}

// end of recipe

func TestParallelTestsHaveTheirOwnKeyspaces(t *testing.T) {
	t.Run("group", func(t *testing.T) {
		for range 4 {
			t.Run("visits", func(t *testing.T) {
				t.Parallel()
				TestVisits(t)
			})
		}
	})
	pd, err := pdapi.New(shared.PD())
	require.NoError(t, err)
	defer pd.Close()
	all, err := pd.Keyspaces(t.Context())
	require.NoError(t, err)
	for _, k := range all {
		require.True(t, k.Name == "DEFAULT" || k.State == api.KeyspaceArchived, "%s outlasts its test", k.Name)
	}
}
