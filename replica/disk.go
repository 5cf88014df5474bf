package replica

import (
	"cmp"
	"io"
	"path/filepath"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/replica/internal/outboard"
)

// disk is all that a host stores, in its own files or in the user's stores.
type disk struct {
	data      engine.Engine
	raftLog   logstore.Log
	snapshots *snapfile.Manager // those in transit
	// segments is nil if the user's stores have both log and records. outboard is nil without Config.Snapshots.
	segments *segmentlog.Log
	outboard *outboard.Engine
	// storedLog is nil without Config.Log.
	storedLog *storedLog
	// stamped are the stores that carry the host's number, beside the records and the data engine.
	stamped []stamped
	// opened is what the host must close, in the reverse order. pinned are its own folders.
	opened []io.Closer
	pinned []string
}

// openDisk opens first the data engine, which locks the directory, and then the raft log.
func (h *Host) openDisk() error {
	if err := h.openData(); err != nil {
		return err
	}
	if err := h.openLog(); err != nil {
		return err
	}
	if store := h.cfg.Snapshots; store != nil {
		h.outboard = outboard.New(h.data, snapshotStore{store}, h.diskFailed)
		h.data = h.outboard
		h.stamped = append(h.stamped, stamped{"Config.Snapshots", h.outboard})
	}
	return h.openTransit()
}

func (h *Host) openData() error {
	if h.cfg.Data != nil {
		h.data = h.cfg.Data
		return nil
	}
	if h.cfg.InMemory {
		h.data = memdb.New()
	} else {
		dir := filepath.Join(h.cfg.Dir, "data")
		if err := files.MakePrivateDir(dir); err != nil {
			return errors.WithStack(err)
		}
		db, err := pebbledb.Open(pebbledb.Options{
			Dir: dir, Logger: h.logger, BlockCacheBytes: 8 << 20, SeldomSynced: true, OnFatal: h.diskFailed,
		})
		if err != nil {
			return errors.Annotatef(err, "open %s", dir)
		}
		h.data, h.pinned = db, append(h.pinned, dir)
	}
	h.opened = append(h.opened, h.data)
	return nil
}

func (h *Host) openLog() error {
	log, stable := h.cfg.Log, h.cfg.Stable
	if log == nil || stable == nil {
		if err := h.openSegments(); err != nil {
			return err
		}
	}
	if log == nil && stable == nil {
		h.raftLog = h.segments
		return nil
	}
	joined := &joinedLog{logPart: h.segments, recordPart: h.segments}
	if stable != nil {
		joined.recordPart = storedRecords{stable}
	}
	if log != nil {
		h.storedLog = &storedLog{store: log, fail: h.diskFailed, roster: roster{data: h.data}}
		joined.logPart = h.storedLog
		h.stamped = append(h.stamped, stamped{"Config.Log", h.storedLog})
	} else {
		h.stamped = append(h.stamped, stamped{"the raft log", ownerRecord{h.segments}})
	}
	h.raftLog = joined
	return nil
}

func (h *Host) openSegments() error {
	o := segmentlog.Options{FS: vfs.NewMemFS(), SegmentBytes: 1 << 20}
	if !h.cfg.InMemory {
		o = segmentlog.Options{Dir: filepath.Join(h.cfg.Dir, "raft-log"), Logger: h.logger}
		// SYNCED is never replaced, so its loss shows that somebody has emptied the log's directory.
		h.pinned = append(h.pinned, o.Dir, filepath.Join(o.Dir, "SYNCED"))
	}
	log, err := segmentlog.Open(o)
	if err != nil {
		return err
	}
	h.segments, h.opened = log, append(h.opened, log)
	return nil
}

// openTransit opens the folder for received snapshots that wait for their installation.
func (h *Host) openTransit() (err error) {
	dir := vfs.NewMemFS().Dir("snap")
	if !h.cfg.InMemory {
		if dir, err = snapfile.OSDir(filepath.Join(h.cfg.Dir, "snap")); err != nil {
			return err
		}
	}
	if h.snapshots, err = snapfile.New(dir); err != nil {
		return err
	}
	h.opened = append(h.opened, h.snapshots)
	return nil
}

func (h *Host) closeDisk() (first error) {
	for i := len(h.opened) - 1; i >= 0; i-- {
		first = cmp.Or(first, h.opened[i].Close())
	}
	return first
}

// diskFailed stops a running host. During the start, the error reaches Start by itself.
func (h *Host) diskFailed(cause error) {
	if h.started.Load() {
		h.store.Fail(cause)
	}
}

// watchDirectory makes the host fail if its data directory, or a part of it, is gone. Otherwise the host
// would acknowledge commands that no disk keeps.
func (h *Host) watchDirectory() error {
	if h.cfg.InMemory {
		return nil
	}
	pins, err := files.Pin(append([]string{h.cfg.Dir}, h.pinned...)...)
	if err != nil {
		return err
	}
	h.running.Go(func() {
		defer pins.Close()
		if err := pins.Watch(h.ctx); err != nil {
			h.store.Fail(errors.Annotate(err, "the data directory"))
		}
	})
	return nil
}

// collectLog frees the segments of the raft log while nothing is written.
func (h *Host) collectLog() {
	if h.segments == nil {
		return
	}
	if err := h.segments.KeepCollecting(nil, h.ctx.Done()); err != nil {
		h.store.Fail(err)
	}
}

// collectSnapshots deletes the snapshots in Config.Snapshots that are no longer needed.
func (h *Host) collectSnapshots() {
	if h.outboard == nil {
		return
	}
	h.outboard.KeepCollecting(h.ctx, func(err error) {
		h.logger.Warn("an old snapshot was not deleted, and the host will try again", zap.Error(err))
	})
}

// snapshotStore gives a SnapshotStore the types of package outboard, which cannot import this one.
type snapshotStore struct{ SnapshotStore }

func (s snapshotStore) Create(name string) (outboard.Writer, error) {
	return s.SnapshotStore.Create(name)
}
