package datadir

import (
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/proto/feature"
)

// MoveLog copies the raft log from its engine to segments, and reports whether it did; the scheduler must
// have accepted the store. Then the segments are the store's log, and the caller deletes the old one. Nothing
// else may use the log. A full disk is an error without an effect (files.IsFull): the store can continue with
// the old log.
//
// The data's level is raised first, because an earlier build would find no raft log, or an old one.
func (d Directory) MoveLog(to segmentlog.Options) (bool, error) {
	old, inEngine := d.RaftLog.(*logstore.Store)
	if !inEngine {
		return false, nil
	}
	if err := d.RaiseLevel(feature.Oldest); err != nil {
		return false, err
	}
	err := segmentlog.Convert(old, to)
	return err == nil, errors.Annotate(err, "move the raft log to segments")
}
