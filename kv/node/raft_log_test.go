package node

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/proto/feature"
)

// newCluster is a scheduler that knows no store.
type newCluster struct{ ControlPlane }

func (newCluster) ClusterID() uint64                       { return 1 }
func (newCluster) AllocID(context.Context) (uint64, error) { return 7, nil }

// unopened returns a store with this directory.
func unopened(t *testing.T, dir string) *Node {
	cfg := config.Default()
	cfg.Storage.DataDir = dir
	n, err := newNode(cfg, zap.NewNop(), nil)
	require.NoError(t, err)
	return n
}

// unregistered performs the steps of a start that concern the raft log, up to the registration.
func unregistered(t *testing.T, dir string) *Node {
	n := unopened(t, dir)
	require.NoError(t, n.engines.open())
	_, err := n.engines.directory().Identity(t.Context(), newCluster{}, kvrpcpb.APIVersion_V1)
	require.NoError(t, err)
	require.NoError(t, n.begin())
	return n
}

// started also performs the steps after the registration.
func started(t *testing.T, dir string) *Node {
	n := unregistered(t, dir)
	disk := &raftstore.Disk{RaftLog: n.engines.raftLog, Data: n.engines.dataEngine}
	require.NoError(t, n.convertFiles(disk))
	require.Same(t, n.engines.raftLog, disk.RaftLog)
	return n
}

// A store moves its raft log once the scheduler has accepted it, and continues with all of it.
func TestRaftLogMovesAfterTheRegistration(t *testing.T) {
	dir := t.TempDir()
	inSegments := func(n *Node) bool {
		_, ok := n.engines.raftLog.(*segmentlog.Log)
		_, err := os.Stat(filepath.Join(dir, logDir))
		require.Equal(t, ok, os.IsNotExist(err), "there is one log")
		return ok
	}
	before := unregistered(t, dir)
	require.False(t, inSegments(before))
	require.NoError(t, before.engines.raftLog.Write([]logstore.Update{{
		RegionID: 1, Entries: []eraftpb.Entry{{Index: 6, Term: 5}}, State: &raft_serverpb.RaftLocalState{LastIndex: 6},
	}}))
	before.engines.close()

	after := started(t, dir)
	require.True(t, inSegments(after))
	needed, err := after.engines.directory().Level()
	require.NoError(t, err)
	require.Equal(t, feature.Oldest, needed)
	require.NoError(t, after.identity.starts.RaiseProgress())
	after.engines.close()

	// An earlier build may have left an engine, before it found that it cannot read the data.
	left, err := pebbledb.Open(pebbledb.Options{Dir: filepath.Join(dir, logDir)})
	require.NoError(t, err)
	require.NoError(t, left.Close())
	again := started(t, dir)
	require.True(t, inSegments(again))
	entries, err := again.engines.raftLog.Entries(1, 6, 7, 0)
	require.NoError(t, err)
	require.Len(t, entries, 1)
	self := again.describe()
	require.Len(t, self.Starts, 3)
	require.EqualValues(t, 1, self.Progress)
	again.engines.close()
}

// withOneEntry creates a store whose raft log is in an engine.
func withOneEntry(t *testing.T, dir string) {
	n := unregistered(t, dir)
	require.NoError(t, n.engines.raftLog.Write([]logstore.Update{{
		RegionID: 1, Entries: []eraftpb.Entry{{Index: 6, Term: 5}}, State: &raft_serverpb.RaftLocalState{LastIndex: 6},
	}}))
	n.engines.close()
}

// requireOneEntry starts that store, and reports whether its log is in segments.
func requireOneEntry(t *testing.T, dir string) (inSegments bool) {
	n := started(t, dir)
	defer n.engines.close()
	entries, err := n.engines.raftLog.Entries(1, 6, 7, 0)
	require.NoError(t, err)
	require.Len(t, entries, 1)
	return n.engines.raftEngine == nil
}

// The directories of a store may exist before it, be links, and have other files, as mount points do.
func TestDirectoriesOfTheAdministrator(t *testing.T) {
	for _, c := range []struct {
		name   string
		link   bool
		others []string
	}{
		{name: "empty"},
		{name: "other files", others: []string{"lost+found", "notes.log"}},
		{name: "empty links", link: true},
		{name: "links with other files", link: true, others: []string{"lost+found"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			var kept []string
			for _, name := range []string{stateDir, logDir, segmentDir} {
				path := filepath.Join(dir, name)
				if c.link {
					require.NoError(t, os.Symlink(t.TempDir(), path))
					kept = append(kept, path)
				}
				require.NoError(t, os.MkdirAll(path, 0o755))
				for _, other := range c.others {
					kept = append(kept, filepath.Join(path, other))
					require.NoError(t, os.Mkdir(filepath.Join(path, other), 0o755))
				}
			}
			require.False(t, hasData(dir))
			withOneEntry(t, dir)
			for range 2 {
				require.True(t, requireOneEntry(t, dir))
			}
			for _, path := range kept {
				_, err := os.Stat(path)
				require.NoError(t, err)
			}
			left, _ := os.ReadDir(filepath.Join(dir, logDir))
			require.Len(t, left, len(c.others), "the old log is deleted")
		})
	}
}

func TestBothRaftLogsInOneDirectory(t *testing.T) {
	dir := t.TempDir()
	withOneEntry(t, dir)
	require.NoError(t, os.Symlink(logDir, filepath.Join(dir, segmentDir)))
	for range 2 {
		require.False(t, requireOneEntry(t, dir))
	}
}

// Segments that are not the store's log never replace the log that it has.
func TestForeignSegmentsDeleteNothing(t *testing.T) {
	ident, err := (&raft_serverpb.StoreIdent{ClusterId: 1, StoreId: 8}).Marshal()
	require.NoError(t, err)
	for refusal, key := range map[string][]byte{"belongs to no store": {1}, "mixed up": keys.StoreIdent()} {
		dir := t.TempDir()
		withOneEntry(t, dir)
		foreign, err := segmentlog.Open(segmentlog.Options{Dir: filepath.Join(dir, segmentDir)})
		require.NoError(t, err)
		require.NoError(t, foreign.PutRecord(key, append([]byte{datadir.FormatVersion}, ident...)))
		require.NoError(t, foreign.Close())

		n := unopened(t, dir)
		if err = n.engines.open(); err == nil {
			_, err = n.engines.directory().Identity(t.Context(), newCluster{}, kvrpcpb.APIVersion_V1)
		}
		n.engines.close()
		require.ErrorContains(t, err, refusal)
		require.NoError(t, os.RemoveAll(filepath.Join(dir, segmentDir)))
		require.True(t, requireOneEntry(t, dir))
	}
}
