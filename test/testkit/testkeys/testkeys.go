// Package testkeys (internal) makes master keys and data keys for tests of encryption at rest.
package testkeys

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/encryption"
)

// File writes a master key to a new file, and returns its path. The same name gives the same key.
func File(t testing.TB, name string) string {
	path := filepath.Join(t.TempDir(), name+".key")
	require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, "%x\n", sha256.Sum256([]byte(name))), 0o600))
	return path
}

// Config returns a configuration with the master keys of these names. Without a master key, it turns
// encryption off. previous may be empty.
func Config(t testing.TB, master, previous string) encryption.Config {
	c := encryption.Default()
	if master != "" {
		c.UseKeyFile(File(t, master))
	}
	if previous != "" {
		c.PreviousMasterKey = encryption.KeySource{Type: "file", Path: File(t, previous)}
	}
	return c
}

// Vault keeps data keys in memory. The zero value has none.
type Vault struct{ Saved []byte }

// Start returns the keys as a process has them that starts with Config(master, previous).
func (v *Vault) Start(t testing.TB, master, previous string) *encryption.Keys {
	keys, err := encryption.NewPolicy(Config(t, master, previous)).Unlock(t.Context(), v.Saved, "the vault",
		func(b []byte) error { v.Saved = b; return nil })
	require.NoError(t, err)
	if keys != nil {
		_, err = keys.Update(time.Now())
		require.NoError(t, err)
	}
	return keys
}
