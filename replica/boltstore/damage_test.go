package boltstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/boltstore"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// bbolt reads leastFile bytes to learn the size of the pages.
const smallPage, leastFile = 256, 4096

func withSmallPages(t testing.TB) (path string) {
	path = filepath.Join(t.TempDir(), "raft.db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: smallPage})
	require.NoError(t, errors.Join(err, db.Close(), os.Truncate(path, leastFile)))
	return path
}

// Small pages make deep trees, which split and merge on all levels.
func TestIntactFileIsNeverRefused(t *testing.T) {
	t.Parallel()
	path, r, next := withSmallPages(t), rand.New(rand.NewPCG(1, 2)), [3]uint64{1, 1, 1}
	for range size.Pick(100, 3000) {
		s, err := boltstore.Open(path)
		require.NoError(t, err)
		var updates []replica.LogUpdate
		for range 1 + r.IntN(4) {
			u := replica.LogUpdate{Log: r.Uint64N(3), Destroy: r.IntN(40) == 0, Reset: r.IntN(40) == 0}
			u.State = make([]byte, r.IntN(3))
			next[u.Log] -= r.Uint64N(min(next[u.Log], 30))
			if r.IntN(5) == 0 {
				u.CompactTo = 1 + r.Uint64N(next[u.Log])
			}
			for range r.IntN(100) {
				u.Entries = append(u.Entries, replica.LogEntry{Index: next[u.Log], Data: make([]byte, 1<<r.IntN(9))})
				next[u.Log]++
			}
			updates = append(updates, u)
		}
		require.NoError(t, errors.Join(s.Write(updates, true), s.Close()))
	}
}

// smallFile returns a file with branches, a continued page, a bucket inside its parent's page, compacted
// entries and free pages.
func smallFile(t testing.TB) []byte {
	path := withSmallPages(t)
	s, err := boltstore.Open(path)
	require.NoError(t, err)
	u := replica.LogUpdate{Log: 1, State: []byte("state")}
	for i := range uint64(12) {
		u.Entries = append(u.Entries, replica.LogEntry{Index: i + 1, Term: 2, Data: bytes.Repeat([]byte("e"), 20)})
	}
	u.Entries[8].Data = bytes.Repeat([]byte("large"), 40)
	updates := []replica.LogUpdate{u, {Log: 1, CompactTo: 3}, {Log: 2, State: []byte("vote")}}
	require.NoError(t, s.Write(updates, true))
	require.NoError(t, errors.Join(s.Set([]byte("key"), []byte("value")), s.Close()))

	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, db.View(func(tx *bbolt.Tx) error { file = file[:max(tx.Size(), leastFile)]; return nil }))
	return file
}

// content returns all that a store has, and the errors of all calls.
func content(s *boltstore.Store) (string, error) {
	logs, err := s.Logs()
	value, unread := s.Get([]byte("key"))
	all, errs := []any{logs, value}, []error{err, unread}
	for log := range uint64(3) {
		state, err := s.State(log)
		entries, unread := s.Entries(log, max(state.First, 1), 100, 1<<20)
		all, errs = append(all, state, entries), append(errs, err, unread)
	}
	return fmt.Sprint(all), errors.Join(errs...)
}

var rewrite = []replica.LogUpdate{{Log: 1, CompactTo: 10}, {Log: 2, Destroy: true}}

// try returns the content of a file, or "" if Open refuses it. A file that opens must also take a write.
func try(t testing.TB, path string, file []byte) string {
	require.NoError(t, os.WriteFile(path, file, 0o600))
	s, err := boltstore.Open(path)
	if err != nil {
		return ""
	}
	all, err := content(s)
	require.NoError(t, errors.Join(err, s.Write(rewrite, true), s.Close()))
	return all
}

// pairs returns all pairs and sequences below a bucket.
func pairs(b *bbolt.Bucket) (all []any) {
	_ = b.ForEach(func(k, v []byte) error {
		all = append(all, string(k), string(v))
		if inner := b.Bucket(k); inner != nil {
			all = append(all, uint32(inner.Sequence()), pairs(inner)) // the upper half only dates the checksum
		}
		return nil
	})
	return all
}

func pairsIn(t *testing.T, path string) (all []any) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) error { all = pairs(tx.Cursor().Bucket()); return nil }))
	return all
}

// Open syncs, so at the small size most bytes pass only its check, and bbolt's own.
func TestEachFlippedByteIsRefusedOrHarmless(t *testing.T) {
	t.Parallel()
	file, opened, checked := smallFile(t), filepath.Join(t.TempDir(), "opened"), filepath.Join(t.TempDir(), "checked")
	require.NoError(t, os.WriteFile(checked, file, 0o600))
	want, wantPairs := try(t, opened, file), pairsIn(t, checked)
	require.Contains(t, want, fmt.Sprint([]byte("vote")))
	f, err := os.OpenFile(checked, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer f.Close()
	for i := range file {
		damaged, place := slices.Clone(file), fmt.Sprintf("byte %d of page %d", i%smallPage, i/smallPage)
		damaged[i] ^= 1 << ((i + i/8) % 8)
		_, err := f.WriteAt(damaged, 0)
		require.NoError(t, err)
		if boltstore.Verify(checked) == nil {
			require.Equal(t, wantPairs, pairsIn(t, checked), place)
		}
		if i%size.Pick(61, 1) == 0 {
			require.Contains(t, []string{"", want}, try(t, opened, damaged), place)
		}
	}
}

func FuzzOpen(f *testing.F) {
	file := smallFile(f)
	f.Add(file)
	f.Add(file[:len(file)/2])
	f.Fuzz(func(t *testing.T, file []byte) {
		path := filepath.Join(t.TempDir(), "raft.db")
		require.NoError(t, os.WriteFile(path, file, 0o600))
		if s, err := boltstore.Open(path); err == nil {
			_, _ = content(s)
			_ = s.Close()
		}
	})
}

// Release 0.6.0 neither writes nor reads the checksum, and may have written last after a rollback.
func TestFileOfAnEarlierReleaseGetsAChecksum(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	require.NoError(t, os.WriteFile(path, smallFile(t), 0o600))
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true})
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("shoal-stable")).Put([]byte("key"), []byte("earlier"))
	}))
	require.NoError(t, db.Close())
	s, err := boltstore.Open(path)
	require.NoError(t, err)
	value, err := s.Get([]byte("key"))
	require.NoError(t, errors.Join(err, s.Close()))
	require.Equal(t, "earlier", string(value))
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NotEmpty(t, try(t, path, file))
	require.Empty(t, try(t, path, bytes.ReplaceAll(file, []byte("earlier"), []byte("damaged"))))
}

func TestEachCallFailsAfterDamageToTheOpenFile(t *testing.T) {
	t.Parallel()
	overwrite := func(from, to int) func(string) error {
		return func(path string) error {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err == nil {
				_, err = f.WriteAt(make([]byte, (to-from)*os.Getpagesize()), int64(from*os.Getpagesize()))
			}
			return errors.Join(err, f.Close())
		}
	}
	for name, damage := range map[string]func(path string) error{
		"deleted":             os.Remove,
		"moved":               func(path string) error { return os.Rename(path, path+".old") },
		"truncated":           func(path string) error { return os.Truncate(path, 0) },
		"the newer meta page": overwrite(1, 2),
		"both meta pages":     overwrite(0, 2),
		"all other pages":     overwrite(2, 64),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, path := open(t)
			appendTo(t, s, 1, 200, 0)
			require.NoError(t, damage(path))
			var calls sync.WaitGroup
			for range 2 {
				calls.Go(func() { assert.Error(t, s.Write(rewrite, true)) })
				calls.Go(func() { assert.Error(t, s.Set([]byte("key"), []byte("value"))) })
				calls.Go(func() { _, err := s.Entries(1, 1, 200, 1<<20); assert.Error(t, err) })
			}
			calls.Wait()
			require.Error(t, s.Write(nil, true))
			err := s.Close()
			require.Error(t, err)
			require.Equal(t, 1, strings.Count(err.Error(), path), "%v", err)
		})
	}
}
