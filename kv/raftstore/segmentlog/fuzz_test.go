package segmentlog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// A log with any operations in its batches, or any bytes after them, opens or returns an error.
func FuzzOpen(f *testing.F) {
	l := new(Log)
	l.stamp = stamp{salt: 1, synced: 1}
	l.begin()
	u := entry(7, true)[0]
	u.Entries[0].Data, u.State, u.CompactTo = []byte("x"), state(7), 3
	require.NoError(f, l.addUpdate(&u))
	require.NoError(f, l.addUpdate(&logstore.Update{RegionID: 2, Destroy: true}))
	l.addRecord([]byte("key"), []byte("value"))
	f.Add(l.batch[headerSize:], []byte{})
	seal(l.batch, header{seq: 1, number: 2, oldest: 1})
	f.Add([]byte{byte(opCompact), 1, 5}, l.batch)
	f.Add([]byte{byte(opMove), 1, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 1}, l.batch[:50])
	f.Fuzz(func(t *testing.T, ops, rest []byte) {
		if len(ops) > 200 {
			return // each of many gaps in a log would need memory
		}
		fs := vfs.NewMemFS()
		file, err := fs.Open("data/log/000000000001.seg")
		require.NoError(t, err)
		batch := append(make([]byte, headerSize), ops...)
		seal(batch, header{seq: 1, number: 1, oldest: 1})
		_, err = file.WriteAt(append(batch, rest...), 0)
		require.NoError(t, err)
		opts := small(fs)
		opts.InCaller = true
		l, err := Open(opts)
		if err != nil {
			return
		}
		regions, err := l.Regions()
		require.NoError(t, err)
		for _, id := range regions {
			if s, err := l.State(id); err == nil {
				_, _ = l.Entries(id, s.LastIndex, s.LastIndex+1, 0)
			}
		}
		require.NoError(t, l.Write(entry(1, true)))
		suspect(rest)
	})
}
