package filesnap_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica/filesnap"
	"github.com/shoal-kv/shoal/replica/storetest"
)

// Package storetest kills a process with this store in the tier e2e.
func TestRules(t *testing.T) {
	storetest.Snapshots(t, storetest.Harness[*filesnap.Store]{Open: filesnap.Open, NoKill: true})
}

func TestOpenDeletesOnlyInterruptedSnapshots(t *testing.T) {
	dir := t.TempDir()
	notes := filepath.Join(dir, "notes.partial")
	require.NoError(t, os.WriteFile(notes, nil, 0o600))
	s, err := filesnap.Open(dir)
	require.NoError(t, err)
	_, err = s.Create("interrupted")
	require.NoError(t, err)
	_, err = filesnap.Open(dir)
	require.NoError(t, err)
	left, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(t, err)
	require.Equal(t, []string{notes}, left)
}

func TestNameIsNoPath(t *testing.T) {
	s, err := filesnap.Open(t.TempDir())
	require.NoError(t, err)
	_, err = s.Create("../a")
	require.ErrorContains(t, err, "lowercase letters")
	require.ErrorContains(t, s.Delete(""), "lowercase letters")
}
