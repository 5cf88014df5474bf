package node

import (
	"context"
	"os"
	"path/filepath"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
)

// Every store with pebble begins with its raft log in an engine, in raft/. A start moves the log to segments,
// in raft-log/, as soon as the scheduler has accepted the store. So a store of an old release that is refused
// still opens with that release. If raft-log/ has a log, that is the whole log, and raft/ is a remainder. The
// store deletes the remainder only after the scheduler has accepted its start with the other log.
//
// Each of the two directories may be a mount point or a symbolic link, and may have other files.

// segmentDir is the directory of the log in segments, in the data directory.
const segmentDir = "raft-log"

// segmentOptions returns the options of the log in segments.
func (e *engines) segmentOptions() segmentlog.Options {
	return segmentlog.Options{
		Dir: e.inDataDir(segmentDir), FS: e.logFS, MakeRoom: e.space.reserve.MakeRoom,
		IOUring: e.cfg.Raftstore.IOUring, Keys: e.atRest.keys, Logger: e.logger.Named(logDir),
	}
}

// openLog opens the raft log, after the data engine, which locks the directory.
func (e *engines) openLog(open engineOpener, memTable config.Size) error {
	moved, err := segmentlog.Exists(e.segmentOptions())
	if err != nil {
		return err
	}
	if moved {
		return e.openSegments()
	}
	if e.raftEngine, err = open(logDir, logCacheBytes, memTable); err != nil {
		return err
	}
	e.raftLog = logstore.New(e.raftEngine)
	return nil
}

// openSegments opens the log in segments.
func (e *engines) openSegments() error {
	log, err := segmentlog.Open(e.segmentOptions())
	if err != nil {
		return err
	}
	e.raftLog = log
	id, err := e.directory().StoreID()
	if err == nil && id == 0 && engineIn(e.inDataDir(logDir)) != "" {
		return errors.Errorf("the raft log in %s belongs to no store, and %s has another one: "+
			"move the files *.seg and SYNCED out of the first directory, and the store starts with the second",
			e.inDataDir(segmentDir), e.inDataDir(logDir))
	}
	return err
}

func (e *engines) inDataDir(name string) string { return filepath.Join(e.cfg.Storage.DataDir, name) }

// moveLog moves the raft log to segments, and deletes the old one. The
// scheduler must have accepted the store, and nothing else may use the log. Its users
// must take raftLog again afterwards.
func (e *engines) moveLog() error {
	if e.callerOwned || e.cfg.Storage.Engine != config.EnginePebble {
		return nil
	}
	if sameDir(e.inDataDir(logDir), e.inDataDir(segmentDir)) { // both logs have a file SYNCED
		e.logger.Warn("the raft log stays where it is, because its old and its new directory are the same one",
			zap.String("old", e.inDataDir(logDir)), zap.String("new", e.inDataDir(segmentDir)))
		return nil
	}
	if err := e.copyLog(); err != nil || e.raftEngine != nil {
		return err
	}
	old := e.inDataDir(logDir)
	had := engineIn(old) != ""
	if err := pebbledb.Destroy(old); err != nil {
		e.logger.Warn("cannot delete the old raft log: the next start tries again", zap.Error(err))
	} else if _, err := os.Stat(old); err == nil && had {
		e.logger.Warn("the raft log has moved. Its old directory stays, because it is a mount point or a link, "+
			"or has other files", zap.String("old", old), zap.String("new", e.inDataDir(segmentDir)))
	}
	return nil
}

func sameDir(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}

// copyLog copies the raft log to segments, and continues with the copy.
func (e *engines) copyLog() error {
	opts := e.segmentOptions()
	opts.MakeRoom = nil // the reserve is for writes that cannot wait
	moved, err := e.directory().MoveLog(opts)
	if files.IsFull(err) {
		e.logger.Warn("the disk has no room for another copy of the raft log: the store keeps the old one until its next start",
			zap.Error(err))
		return nil
	}
	if err != nil || !moved {
		return err
	}
	if err := e.closeLog(); err != nil {
		return err
	}
	e.pebbles = e.pebbles[:1] // the data engine
	return e.openSegments()
}

// closeLog closes the raft log, and its engine if it has one.
func (e *engines) closeLog() error {
	var err error
	if e.raftLog != nil {
		err = e.raftLog.Close()
	}
	if e.raftEngine != nil && !e.callerOwned {
		if closed := e.raftEngine.Close(); err == nil {
			err = closed
		}
	}
	e.raftLog, e.raftEngine = nil, nil
	return errors.Annotate(err, "close the raft log")
}

// collectLog frees the segments of an idle raft log, until ctx ends.
func (e *engines) collectLog(ctx context.Context) {
	if log, ok := e.raftLog.(*segmentlog.Log); ok {
		if err := log.KeepCollecting(e.space.urgent.Load, ctx.Done()); err != nil {
			e.fault.report(err)
		}
	}
}
