package space_test

import (
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/node/space"
	"github.com/shoal-kv/shoal/kv/raftstore/diskspace"
)

// smallDisk is a file system in memory with a capacity. It is also the disk that a Reserve measures.
type smallDisk struct {
	vfs.FS
	mu             sync.Mutex
	capacity, held int64
	files          map[string]*smallFile
}

type smallFile struct {
	vfs.File
	disk *smallDisk
	size int64
}

func (d *smallDisk) used() (sum int64) {
	for _, f := range d.files { // order-free
		sum += f.size
	}
	return sum + d.held
}

func (d *smallDisk) Size() (capacity, free uint64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return uint64(d.capacity), uint64(d.capacity - d.used()), nil
}

func (d *smallDisk) Held() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return uint64(d.held)
}

func (d *smallDisk) Hold(bytes uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.used()-d.held+int64(bytes) > d.capacity {
		return syscall.ENOSPC
	}
	d.held = int64(bytes)
	return nil
}

func (d *smallDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files[name] = &smallFile{File: f, disk: d}
	return d.files[name], nil
}

func (d *smallDisk) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.files[from]; f != nil {
		d.files[to] = f
		delete(d.files, from)
	}
	return d.FS.Rename(from, to)
}

func (d *smallDisk) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.files, name)
	return d.FS.Remove(name)
}

func (f *smallFile) Write(p []byte) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.disk.used()+int64(len(p)) > f.disk.capacity {
		return 0, syscall.ENOSPC
	}
	f.size += int64(len(p))
	return f.File.Write(p)
}

func (f *smallFile) Preallocate(int64, int64) error { return nil }

// A store on a small disk rejects data while its flushes and compactions need the space. Its disk is never
// full, and the store accepts data again when old data is deleted.
func TestSmallDiskIsNeverFull(t *testing.T) {
	const mib = 1 << 20
	d := &smallDisk{FS: vfs.NewMem(), capacity: 24 * mib, files: make(map[string]*smallFile)}
	r := space.New(d, 1<<30, zap.NewNop())
	db, err := pebbledb.Open(pebbledb.Options{
		Dir: "/db", FS: d, MemTableBytes: 256 << 10, Compression: pebbledb.NoCompression, SeldomSynced: true,
		MakeRoom: r.MakeRoom, MayCompact: func() bool { return r.MayCompact(mib) },
	})
	require.NoError(t, err)
	var gauge diskspace.Gauge
	refuses := func() bool {
		s, err := r.Look(space.Use{Pending: db.Metrics().PendingBytes})
		require.NoError(t, err)
		r.Keep(space.Use{Used: uint64(d.capacity)})
		return gauge.Look(s.Budget) != disk_usage.DiskUsage_Normal
	}
	write := func(change func(engine.Batch)) {
		b := db.NewBatch()
		change(b)
		require.NoError(t, b.Commit(false))
		require.NoError(t, b.Close())
	}
	rng, value := rand.New(rand.NewPCG(1, 1)), make([]byte, 4000)
	accepted := 0
	// Writes are refused while compactions are behind, which lasts longer on a busy machine.
	for i, began := 0, time.Now(); i < 5000 || accepted <= 6*mib && time.Since(began) < time.Minute; i++ {
		if refuses() {
			require.NoError(t, db.Flush())
			continue
		}
		for range 10 {
			accepted += len(value)
			write(func(b engine.Batch) {
				b.Put(engine.Default, binary.BigEndian.AppendUint64(nil, rng.Uint64()), value)
			})
		}
	}
	require.Greater(t, accepted, 6*mib, "a quarter of the disk is for data at least")
	write(func(b engine.Batch) { b.DeleteRange(engine.Default, nil, []byte{0xff, 0xff}) })
	require.Eventually(t, func() bool { return db.Flush() == nil && !refuses() }, time.Minute, time.Millisecond)
	require.NoError(t, db.Close())
}
