package node

import (
	"os"
	"path/filepath"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
)

// Every store with pebble begins with its raft log in an engine, in raft/. A start moves the log to segments,
// in raft-log/, as soon as the scheduler's answer to the registration shows that the cluster may have them
// (feature.Segments). In a new cluster this is the first start, and otherwise the first one after the upgrade
// was finished. If raft-log/ has a log, that is the whole log, and raft/ is a remainder. The store deletes
// the remainder only after the scheduler has accepted its start with the other log.
//
// Each of the two directories may be a mount point or a symbolic link, and may have other files.

// segmentDir is the directory of the log in segments, in the data directory.
const segmentDir = "raft-log"

// segmentOptions returns the options of the log in segments.
func (n *Node) segmentOptions() segmentlog.Options {
	return segmentlog.Options{
		Dir: n.inDataDir(segmentDir), FS: n.logFS, MakeRoom: n.reserve.MakeRoom,
		IOUring: n.cfg.Raftstore.IOUring, Logger: n.logger.Named(logDir),
	}
}

// openLog opens the raft log, after the data engine, which locks the directory.
func (n *Node) openLog(open engineOpener, memTable config.Size) error {
	moved, err := segmentlog.Exists(n.segmentOptions())
	if err != nil {
		return err
	}
	if moved {
		return n.openSegments()
	}
	if n.raftEngine, err = open(logDir, logCacheBytes, memTable); err != nil {
		return err
	}
	n.raftLog = logstore.New(n.raftEngine)
	return nil
}

// openSegments opens the log in segments.
func (n *Node) openSegments() error {
	log, err := segmentlog.Open(n.segmentOptions())
	if err != nil {
		return err
	}
	n.raftLog = log
	id, err := n.directory().StoreID()
	if err == nil && id == 0 && engineIn(n.inDataDir(logDir)) != "" {
		return errors.Errorf("the raft log in %s belongs to no store, and %s has another one: "+
			"move the files *.seg and SYNCED out of the first directory, and the store starts with the second",
			n.inDataDir(segmentDir), n.inDataDir(logDir))
	}
	return err
}

func (n *Node) inDataDir(name string) string { return filepath.Join(n.cfg.Storage.DataDir, name) }

// moveLog moves the raft log to segments, if the cluster may have them, and deletes the old one. The
// scheduler must have accepted the store, and nothing else may use the log.
func (n *Node) moveLog(disk *raftstore.Disk) error {
	if n.borrowed || n.cfg.Storage.Engine != config.EnginePebble {
		return nil
	}
	if sameDir(n.inDataDir(logDir), n.inDataDir(segmentDir)) { // both logs have a file SYNCED
		n.logger.Warn("the raft log stays where it is, because its old and its new directory are the same one",
			zap.String("old", n.inDataDir(logDir)), zap.String("new", n.inDataDir(segmentDir)))
		return nil
	}
	if err := n.copyLog(disk); err != nil || n.raftEngine != nil {
		return err
	}
	old := n.inDataDir(logDir)
	had := engineIn(old) != ""
	if err := pebbledb.Destroy(old); err != nil {
		n.logger.Warn("cannot delete the old raft log: the next start tries again", zap.Error(err))
	} else if _, err := os.Stat(old); err == nil && had {
		n.logger.Warn("the raft log has moved. Its old directory stays, because it is a mount point or a link, "+
			"or has other files", zap.String("old", old), zap.String("new", n.inDataDir(segmentDir)))
	}
	return nil
}

func sameDir(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}

// copyLog copies the raft log to segments, if the cluster may have them, and continues with the copy.
func (n *Node) copyLog(disk *raftstore.Disk) error {
	told := n.cluster.Load()
	if told == nil {
		return nil
	}
	opts := n.segmentOptions()
	opts.MakeRoom = nil // the reserve is for writes that cannot wait
	moved, err := n.directory().MoveLog(*told, opts)
	if files.IsFull(err) {
		n.logger.Warn("the disk has no room for another copy of the raft log: the store keeps the old one until its next start",
			zap.Error(err))
		return nil
	}
	if err != nil || !moved {
		return err
	}
	if err := n.closeLog(); err != nil {
		return err
	}
	n.pebbles = n.pebbles[:1] // the data engine
	if err := n.openSegments(); err != nil {
		return err
	}
	disk.RaftLog = n.raftLog
	n.starts.MoveTo(n.raftLog)
	return nil
}

// closeLog closes the raft log, and its engine if it has one.
func (n *Node) closeLog() error {
	var err error
	if n.raftLog != nil {
		err = n.raftLog.Close()
	}
	if n.raftEngine != nil && !n.borrowed {
		if e := n.raftEngine.Close(); err == nil {
			err = e
		}
	}
	n.raftLog, n.raftEngine = nil, nil
	return errors.Annotate(err, "close the raft log")
}
