//go:build e2e

package storetest

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica/boltstore"
	"github.com/shoal-kv/shoal/replica/filesnap"
)

func checkKill[S any](t *testing.T, h Harness[S], rules []rule[S]) error {
	for _, r := range rules {
		if r.name == killRule {
			return r.check(t, h)
		}
	}
	panic("no such rule")
}

func TestKilledWriters(t *testing.T) {
	bolt := Harness[*boltstore.Store]{
		Open: func(dir string) (*boltstore.Store, error) { return boltstore.Open(filepath.Join(dir, "raft.db")) },
	}
	t.Run("log", func(t *testing.T) { require.NoError(t, checkKill(t, bolt, logRules[*boltstore.Store]())) })
	t.Run("stable", func(t *testing.T) { require.NoError(t, checkKill(t, bolt, stableRules[*boltstore.Store]())) })
	t.Run("snapshots", func(t *testing.T) {
		files := Harness[*filesnap.Store]{Open: filesnap.Open}
		require.NoError(t, checkKill(t, files, snapshotRules[*filesnap.Store]()))
	})
	t.Run("a store in memory (wrong)", func(t *testing.T) {
		require.ErrorContains(t, checkKill(t, harness(""), logRules[*memory]()), "had returned before the kill")
	})
}
