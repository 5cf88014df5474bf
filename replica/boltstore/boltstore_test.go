package boltstore_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/boltstore"
	"github.com/shoal-kv/shoal/replica/storetest"
)

// Package storetest kills a process with this store in the tier e2e.
var harness = storetest.Harness[*boltstore.Store]{
	Open:   func(dir string) (*boltstore.Store, error) { return boltstore.Open(filepath.Join(dir, "raft.db")) },
	NoKill: true,
}

func TestLog(t *testing.T) {
	t.Parallel()
	storetest.Log(t, harness)
}

func TestStable(t *testing.T) {
	t.Parallel()
	storetest.Stable(t, harness)
}

func open(t *testing.T) (*boltstore.Store, string) {
	path := filepath.Join(t.TempDir(), "new", "raft.db")
	s, err := boltstore.Open(path)
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s, path
}

// appendTo writes n entries of 500 bytes.
func appendTo(t *testing.T, s *boltstore.Store, from, n, compactTo uint64) {
	u := replica.LogUpdate{Log: 1, CompactTo: compactTo, State: []byte("state")}
	for i := range n {
		u.Entries = append(u.Entries, replica.LogEntry{Index: from + i, Term: 1, Data: make([]byte, 500)})
	}
	require.NoError(t, s.Write([]replica.LogUpdate{u}, true))
}

func TestFileStopsGrowing(t *testing.T) {
	t.Parallel()
	s, path := open(t)
	next := uint64(1)
	sizeAfter := func(rounds int) int64 {
		for range rounds {
			compactTo := next
			for range 4 {
				appendTo(t, s, next, 250, compactTo)
				next, compactTo = next+250, 0
			}
		}
		info, err := os.Stat(path)
		require.NoError(t, err)
		return info.Size()
	}
	require.Equal(t, sizeAfter(4), sizeAfter(16))
}

func TestFileInUseIsRefused(t *testing.T) {
	t.Parallel()
	_, path := open(t)
	_, err := boltstore.Open(path)
	require.ErrorContains(t, err, "is in use")
}

func TestFileOfAnotherProgramIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error { _, err := tx.CreateBucket([]byte("logs")); return err }))
	require.NoError(t, db.Close())
	before, err := os.ReadFile(path)
	require.NoError(t, err)
	_, err = boltstore.Open(path)
	require.ErrorContains(t, err, "another program")
	after, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, before, after)
}

func TestDamagedFileIsAnError(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"a key": func(b []byte) []byte {
			return bytes.ReplaceAll(b, []byte{0, 0, 0, 0, 0, 0, 0, 50, 0}, []byte{0, 0, 0, 0, 0, 0, 9, 50, 0})
		},
		"zeros":     func(b []byte) []byte { clear(b[2*os.Getpagesize():]); return b },
		"truncated": func(b []byte) []byte { return b[:4*os.Getpagesize()] },
	} {
		t.Run(name, func(t *testing.T) {
			s, path := open(t)
			appendTo(t, s, 1, 200, 0)
			require.NoError(t, s.Close())
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(path, damage(b), 0o600))
			_, err = boltstore.Open(path)
			require.ErrorContains(t, err, "damaged")
		})
	}
}
