package pebbledb_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// S22: if one byte anywhere in the synced part of the log is flipped, Open returns an error that names the
// file. It never treats the damage as a torn end, whatever the batches are. (Pebble alone silently drops
// acknowledged batches if the byte is in the log's last blocks, and in nearly all of the log if batches are
// large or come from many writers.)
func TestFlippedByteInTheLogIsRefused(t *testing.T) {
	places := size.Pick(15, 50)
	for _, c := range []struct {
		name                   string
		writers, batches, size int
		places                 int // to damage; pebble needs long to find the flipped bit in a large record
	}{
		{"ShortLog", 1, 10, 100, places},
		{"OneWriter", 1, 300, 1000, places},
		{"ManyWriters", 64, 10, 1000, places},
		{"LargeBatches", 1, 10, 100_000, size.Pick(2, 4)},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs := vfs.NewCrashableMem()
			db, err := pebbledb.Open(pebbledb.Options{Dir: "/db", FS: fs})
			require.NoError(t, err)
			var wg sync.WaitGroup
			for w := range c.writers {
				wg.Go(func() {
					for i := range c.batches {
						if err := put(db, true, fmt.Sprintf("%d-%d-%s", w, i, strings.Repeat("k", c.size/2))); err != nil {
							t.Error(err)
						}
					}
				})
			}
			wg.Wait()
			killed := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
			require.NoError(t, db.Close())
			for state, fs := range map[string]*vfs.MemFS{"killed": killed, "closed": fs} {
				path, length := newest(t, fs, "", ".log")
				end := length
				if state == "closed" {
					end -= 11 // the log's end mark, whose damage loses nothing
				}
				for i := range c.places {
					at := min(end-1, end*i/(c.places-1))
					_, err := pebbledb.Open(pebbledb.Options{Dir: "/db", FS: disturbed(t, fs, path, flip(at))})
					require.ErrorContains(t, err, path, "%s, byte %d of %d", state, at, length)
					require.ErrorContains(t, err, "damaged")
				}
				_, err := pebbledb.Open(pebbledb.Options{
					Dir: "/db",
					FS:  disturbed(t, fs, path, func(data []byte) []byte { return data[:length/2] }),
				})
				require.ErrorContains(t, err, path, "half of the log is missing")
			}
		})
	}
}

// S22: unsynced data may be torn at any byte. Open drops the incomplete batches and succeeds.
func TestTornTailIsDropped(t *testing.T) {
	fs := vfs.NewCrashableMem()
	db, err := pebbledb.Open(pebbledb.Options{Dir: "/db", FS: fs})
	require.NoError(t, err)
	require.NoError(t, put(db, true, "synced"))
	path, synced := newest(t, fs, "", ".log")
	for i := range 20 {
		require.NoError(t, put(db, false, fmt.Sprintf("unsynced%02d", i), strings.Repeat("k", 4000)))
	}
	copied := vfs.NewMem() // as after kill -9: written, not synced
	require.Eventually(t, func() bool {
		_, err := vfs.Clone(fs, copied, "/db", "/db")
		require.NoError(t, err)
		_, length := newest(t, copied, "", ".log")
		return length > 40_000
	}, waitLimit, waitTick, "the log is written in the background")
	_, length := newest(t, copied, "", ".log")
	require.NoError(t, db.Close())

	places := size.Pick(15, 60)
	for i := range places {
		at := synced + (length-synced)*i/places
		for name, change := range map[string]func([]byte) []byte{
			"cut":     func(data []byte) []byte { return data[:at] },
			"flipped": flip(at),
		} {
			db, err := pebbledb.Open(pebbledb.Options{Dir: "/db", FS: disturbed(t, copied, path, change)})
			require.NoError(t, err, "%s at %d of %d..%d", name, at, synced, length)
			require.True(t, has(t, db, "synced"))
			last := true
			for i := range 20 {
				now := has(t, db, fmt.Sprintf("unsynced%02d", i))
				require.False(t, now && !last, "batch %d is there, the one before is not", i)
				last = now
			}
			require.NoError(t, db.Close())
		}
	}
}
