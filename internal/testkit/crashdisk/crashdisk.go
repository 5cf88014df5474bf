// Package crashdisk is a disk in memory for tests of package spool/queue. A crash loses what was not synced,
// and the disk can be full.
package crashdisk

import (
	"cmp"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shoal-kv/shoal/spool/queue"
)

// Disk implements queue.FS.
type Disk struct {
	*vfs.MemFS
	// Free is the space that is left, in bytes.
	Free *atomic.Int64
}

// New returns an empty disk.
func New(size int64) *Disk {
	d := &Disk{vfs.NewCrashableMem(), new(atomic.Int64)}
	d.Free.Store(size)
	return d
}

// Crash returns what the disk has after a power cut. Of the data that was not synced, some parts may remain.
func (d *Disk) Crash(rng *rand.Rand) *Disk {
	percent := []int{0, 50, 100}[rng.IntN(3)]
	after := &Disk{d.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng}), new(atomic.Int64)}
	after.Free.Store(d.Free.Load())
	return after
}

// Create implements queue.FS, as do the other methods.
func (d *Disk) Create(name string) (queue.File, error) {
	d.Free.Add(d.sizeOf(name))
	f, err := d.MemFS.Create(name, vfs.WriteCategoryUnspecified)
	return limited{f, d.Free}, err
}

// Append opens a file for writing at its end.
func (d *Disk) Append(name string) (queue.File, error) {
	f, err := d.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = io.Copy(io.Discard, f)
	}
	return limited{f, d.Free}, err
}

// Open opens a file for reading.
func (d *Disk) Open(name string) (queue.File, error) { return d.MemFS.Open(name) }

// Size returns a file's size.
func (d *Disk) Size(name string) (int64, error) {
	info, err := d.Stat(name)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (d *Disk) sizeOf(name string) int64 {
	size, _ := d.Size(name)
	return size
}

// Truncate cuts a file.
func (d *Disk) Truncate(name string, size int64) error {
	f, err := d.MemFS.Open(name)
	if err != nil {
		return err
	}
	content, err := io.ReadAll(io.LimitReader(f, size))
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		return err
	}
	out, err := d.Create(name)
	if err == nil {
		_, err = out.Write(content)
	}
	if err == nil {
		err = out.Sync()
	}
	if err == nil {
		err = d.Sync() // the file is a new one here
	}
	return err
}

// Rewrite syncs a file, which is enough on a disk whose syncs do not fail.
func (d *Disk) Rewrite(name string, _ int64) error {
	f, err := d.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}

// Remove removes a file.
func (d *Disk) Remove(name string) error {
	size := d.sizeOf(name)
	err := d.MemFS.Remove(name)
	if err == nil {
		d.Free.Add(size)
	}
	return err
}

// List returns the names of all files.
func (d *Disk) List() ([]string, error) { return d.MemFS.List("/") }

// Sync syncs the directory.
func (d *Disk) Sync() error {
	root, err := d.OpenDir("/")
	if err != nil {
		return err
	}
	return root.Sync()
}

// limited writes as much as the disk can take.
type limited struct {
	vfs.File
	free *atomic.Int64
}

func (l limited) Write(p []byte) (int, error) {
	fit := min(int64(len(p)), max(0, l.free.Load()))
	n, err := l.File.Write(p[:fit])
	l.free.Add(-int64(n))
	if err == nil && n < len(p) {
		err = syscall.ENOSPC
	}
	return n, err
}
