package node

import (
	"os"
	"path/filepath"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
)

// Every store with pebble begins with its raft log in an engine, in raft/. A start moves the log to segments,
// in raft-log/, as soon as the scheduler's answer to the registration shows that the cluster may have them
// (feature.Segments). In a new cluster this is the first start, and otherwise the first one after the upgrade
// was finished. If raft-log/ exists, it contains the whole log, and raft/ is a remainder.

// segmentDir is the directory of the log in segments, in the data directory.
const segmentDir = "raft-log"

// segmentOptions returns the options of the log in segments.
func (n *Node) segmentOptions() segmentlog.Options {
	return segmentlog.Options{
		Dir: filepath.Join(n.cfg.Storage.DataDir, segmentDir), FS: n.logFS, MakeRoom: n.reserve.MakeRoom,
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

// openSegments opens the log in segments, and deletes the remainder of the log in an engine.
func (n *Node) openSegments() error {
	log, err := segmentlog.Open(n.segmentOptions())
	if err != nil {
		return err
	}
	n.raftLog = log
	return errors.Annotate(os.RemoveAll(filepath.Join(n.cfg.Storage.DataDir, logDir)), "delete the old raft log")
}

// moveLog moves the raft log to segments, if the cluster may have them. Nothing else may use the log.
func (n *Node) moveLog(disk *raftstore.Disk) error {
	told := n.cluster.Load()
	if told == nil || n.borrowed || n.cfg.Storage.Engine != config.EnginePebble {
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
