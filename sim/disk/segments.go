package disk

import (
	stderrors "errors"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/sim/world"
)

// segments has the files of a raft log in segments. A copy of the log is in Disk.Log: it shows the checker
// what a store may rely on after each sync, without a recovery.
type segments struct {
	fs  *tracedFS
	log *copiedLog // nil until it is opened after a crash
	// keepsCache makes the next crash one of the process alone: the page cache keeps the log's bytes.
	keepsCache bool
	// mend takes back the damage of DamageLog; nil if there is none.
	mend func()
}

func newSegments(trace *world.Trace) segments {
	return segments{fs: &tracedFS{MemFS: vfs.NewMemFS(), trace: trace}}
}

// options make segments so small that they change often.
func (s *segments) options() segmentlog.Options {
	return segmentlog.Options{Dir: "raft-log", FS: s.fs, SegmentBytes: 128 << 10, InCaller: true, Salt: 1}
}

// InSegments reports whether the raft log is in segments.
func (s *segments) InSegments() bool {
	there, err := segmentlog.Exists(s.options())
	return err == nil && there
}

func (s *segments) crash(keep func(n int) int) {
	if s.keepsCache {
		s.fs.Exit()
	} else {
		s.fs.Crash(keep)
	}
	s.log, s.keepsCache = nil, false
}

// MoveLog moves the raft log to segments, like kv/node.
func (d *Disk) MoveLog() error {
	if d.InSegments() {
		return nil
	}
	if d.full {
		d.obstruct()
	}
	_, err := datadir.Directory{RaftLog: logstore.New(d.Log), DataEngine: d.State}.MoveLog(d.options())
	if files.IsFull(err) {
		return nil // the store keeps the old log
	}
	return err
}

// openLog opens the raft log, which is in e if it is not in segments.
func (d *Disk) openLog(e engine.Engine) (logstore.Log, error) {
	if !d.InSegments() {
		return logstore.New(e), nil
	}
	if d.segments.log == nil {
		log, err := segmentlog.Open(d.options())
		d.segments.fs.batches = batches{} // recovery writes batches again
		if err != nil && d.segments.mend != nil {
			return nil, errors.Annotate(ErrIO, err.Error())
		}
		if err != nil {
			return nil, err
		}
		d.segments.mend = nil
		d.Log = memdb.New()
		copied := &copiedLog{Log: log, to: logstore.New(d.Log)}
		if err := copied.fill(); err != nil {
			return nil, err
		}
		d.segments.log = copied
	}
	return d.segments.log, nil
}

// copiedLog also writes everything to a copy.
type copiedLog struct {
	*segmentlog.Log
	to *logstore.Store
}

// fill copies the logs of all regions.
func (l *copiedLog) fill() error {
	regions, err := l.Regions()
	if err != nil {
		return err
	}
	for _, id := range regions {
		u := logstore.Update{RegionID: id, Sync: true}
		if u.State, err = l.State(id); err != nil {
			return err
		}
		first := u.State.LastIndex + 1
		for ; first > 1; first-- {
			var missing *logstore.GapError
			if _, err := l.Entries(id, first-1, first, 0); stderrors.As(err, &missing) {
				break
			} else if err != nil {
				return err
			}
		}
		var entries []eraftpb.Entry
		if entries, err = l.Entries(id, first, u.State.LastIndex+1, 0); err != nil {
			return err
		}
		u.Entries = entries
		if err := l.to.Write([]logstore.Update{u}); err != nil {
			return err
		}
	}
	return nil
}

// Write implements logstore.Log.
func (l *copiedLog) Write(updates []logstore.Update) error {
	if err := l.Log.Write(updates); err != nil {
		return err
	}
	return l.to.Write(updates)
}

// Sync implements logstore.Log.
func (l *copiedLog) Sync() error {
	if err := l.Log.Sync(); err != nil {
		return err
	}
	return l.to.Sync()
}

// tracedFS adds what is written to the trace, byte for byte.
type tracedFS struct {
	*vfs.MemFS
	trace *world.Trace
	batches
}

// Open implements segmentlog.FS.
func (f *tracedFS) Open(name string) (segmentlog.File, error) {
	file, err := f.MemFS.Open(name)
	return tracedFile{file, name, f}, err
}

type tracedFile struct {
	segmentlog.File
	name string
	fs   *tracedFS
}

func (f tracedFile) WriteAt(b []byte, at int64) (int, error) {
	f.fs.trace.Add(world.Write, nil, b)
	n, err := f.File.WriteAt(b, at)
	if err == nil {
		f.fs.write(f.name, b, at)
	}
	return n, err
}

func (f tracedFile) Sync() error {
	f.fs.trace.Add(world.Disk, nil, []byte{'L', 's'})
	err := f.File.Sync()
	if err == nil {
		f.fs.sync(f.name)
	}
	return err
}
