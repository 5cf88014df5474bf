package pebbledb

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// A table of commit records begins and ends at keys with a suffix, where pebble cannot cut. Damage in its
// deleted records must be cut out nevertheless, or no compaction can read the table.
func TestDamageInDeletedCommitRecords(t *testing.T) {
	fs := vfs.NewMem()
	user := func(i int) []byte { return memcomparable.Encode(nil, fmt.Appendf(nil, "k%06d", i)) }
	record := func(i int) []byte { return append(user(i), "8 bytes."...) }
	session := func(use func(*DB)) {
		db, err := Open(Options{Dir: "/db", FS: fs, SurviveDamage: true})
		require.NoError(t, err)
		use(db)
		require.NoError(t, db.Close())
	}
	write := func(fill func(engine.Batch)) {
		session(func(db *DB) {
			b := db.NewBatch()
			fill(b)
			require.NoError(t, b.Commit(true))
			require.NoError(t, b.Close())
		})
	}
	create := func(path string, content []byte) {
		f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		_, err = f.Write(content)
		require.NoError(t, firstError(err, f.Close()))
	}

	rng := rand.New(rand.NewPCG(1, 1))
	write(func(b engine.Batch) {
		for i := range 2000 {
			b.Put(engine.Write, record(i), fmt.Append(nil, rng.Uint64(), rng.Uint64(), rng.Uint64()))
		}
	})
	session(func(*DB) {}) // a start writes the log to a table
	names, err := fs.List("/db")
	require.NoError(t, err)
	table := names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, tableSuffix) })]
	f, err := fs.Open("/db/" + table)
	require.NoError(t, err)
	data, err := io.ReadAll(f)
	require.NoError(t, firstError(err, f.Close()))
	data[len(data)/2] ^= 16
	create("/db/"+table, data)
	write(func(b engine.Batch) { b.DeleteRange(engine.Write, user(500), user(1500)) })

	create("/db/"+damagedName, []byte(table))
	session(func(db *DB) {
		require.Empty(t, db.spansOf(table), "the damaged table is still in use")
		snap := db.NewSnapshot()
		defer func() { require.NoError(t, snap.Close()) }()
		for i := range 2000 {
			value, err := snap.Get(engine.Write, record(i))
			require.NoError(t, err)
			require.Equal(t, i < 500 || i >= 1500, value != nil, i)
		}
	})
}
