package disk

import (
	"bytes"
	"errors"
	"syscall"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/engine"
)

// These are the errors of a failing disk.
const (
	ErrIO   = syscall.EIO
	ErrFull = syscall.ENOSPC
)

// faults are the present faults of a disk.
type faults struct {
	// Slow multiplies the duration of every operation.
	Slow float64
	full bool
	// Refuses makes the disk reject incoming snapshots, and has no other effect.
	Refuses bool
	size
	// files makes every change of the snapshots' directory fail.
	files error
	// flip, if not negative, selects the bit of the next snapshot file that is flipped: 0 is the first bit, and
	// almost 1 the last.
	flip float64
	// Flips counts the files with a flipped bit.
	Flips int
	// Torn are the ranges whose last ingestion failed. The engine may contain the data without its marker
	// (engine.Ingestion.Also), and the data may be newer than the applied index. Applying the log again repairs
	// this.
	Torn []engine.Range
}

// tore records whether an ingestion failed. A successful one replaces or repeats the failed ones within its
// range.
func (d *Disk) tore(r engine.Range, failed bool) {
	kept := d.Torn[:0]
	for _, t := range d.Torn {
		if bytes.Compare(t.Start, r.Start) < 0 || len(r.End) > 0 && (len(t.End) == 0 || bytes.Compare(t.End, r.End) > 0) {
			kept = append(kept, t)
		}
	}
	if d.Torn = kept; failed {
		d.Torn = append(d.Torn, r)
	}
}

// IsTorn reports whether a part of a range may be newer than the applied index.
func (d *Disk) IsTorn(start, end []byte) bool {
	for _, t := range d.Torn {
		if (len(end) == 0 || bytes.Compare(t.Start, end) < 0) && (len(t.End) == 0 || bytes.Compare(start, t.End) < 0) {
			return true
		}
	}
	return false
}

// Operations are the operations that can fail. log-cache is a sync of the log after which only the process
// ends, so that the next one reads the batch from the page cache, although the disk never gets it.
var Operations = [...]string{"log-write", "log-sync", "log-cache", "state-write", "state-sync", "files"}

// Fail makes an operation of the disk fail with err from now on, or succeed again if err is nil.
func (d *Disk) Fail(what string, err error) {
	switch what {
	case "log-write":
		d.failLog(err)
	case "log-sync", "log-cache":
		d.segments.keepsCache = what == "log-cache" && err != nil
		d.segments.fs.FailSyncs(err)
		if !d.InSegments() {
			d.Log.FailSyncs(err)
		}
	case "state-write":
		d.State.FailWrites(err)
	case "state-sync":
		d.State.FailSyncs(err)
		d.failsStateSyncs = err != nil
	case "files":
		d.files = err
	}
}

// Fill sets whether the disk is full.
func (d *Disk) Fill(full bool) {
	d.full = full
	d.obstruct()
}

// failLog makes the writes of the raft log fail. A copy of it has no faults.
func (d *Disk) failLog(err error) {
	d.segments.fs.FailWrites(err)
	if !d.InSegments() {
		d.Log.FailWrites(err)
	}
}

// obstruct makes all writes fail while the disk is full. It must be called after the engines were opened,
// too.
func (d *Disk) obstruct() {
	var err error
	if d.full {
		err = ErrFull
	}
	d.failLog(err)
	d.State.FailWrites(err)
	d.files = err
}

// FlipNext flips a bit of the next snapshot file; where is its place, from 0 to 1.
func (d *Disk) FlipNext(where float64) { d.flip = where }

// IsFault reports whether a fault of the disk caused the error.
func IsFault(err error) bool { return errors.Is(err, ErrIO) || errors.Is(err, ErrFull) }

// Heal ends the disk's faults. Their effects on the data remain.
func (d *Disk) Heal() {
	d.faults = faults{Slow: 1, flip: -1, Flips: d.Flips, Torn: d.Torn}
	d.StalledUntil = 0
	d.MendLog()
	for _, what := range Operations {
		d.Fail(what, nil)
	}
}

// snapshotFS is the file system of the snapshots on a disk that can fail.
type snapshotFS struct {
	vfs.FS
	d *Disk
}

// Open implements vfs.FS.
func (f snapshotFS) Open(name string) (vfs.File, error) {
	if err := f.d.files; err != nil {
		return nil, err
	}
	file, err := f.FS.Open(name)
	return snapshotFile{file, f.d}, err
}

// Rename implements vfs.FS.
func (f snapshotFS) Rename(from, to string) error {
	if err := f.d.files; err != nil {
		return err
	}
	if err := f.FS.Rename(from, to); err != nil || f.d.flip < 0 {
		return err
	}
	size, err := vfs.Dir{FS: f.FS}.Size(to)
	if size > 0 {
		f.d.Dir.Flip(to, int64(f.d.flip*float64(8*size)))
		f.d.flip = -1
		f.d.Flips++
	}
	return err
}

type snapshotFile struct {
	vfs.File
	d *Disk
}

func (f snapshotFile) WriteAt(p []byte, at int64) (int, error) {
	if err := f.d.files; err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, at)
}
