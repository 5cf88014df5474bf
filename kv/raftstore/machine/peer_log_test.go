package machine

import (
	"testing"
	"unsafe"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// A damaged peer requests a snapshot that reaches the log's end. Meanwhile a voter without data gets an
// earlier one, because the entries before that end need its vote.
func TestSnapshotForOneDoesNotWaitForAnother(t *testing.T) {
	l := &peerLog{
		truncated: logstore.EntryID{Index: 30, Term: 1}, last: logstore.EntryID{Index: 40, Term: 2}, minSnapshot: 40,
		applied: 37,
	}
	_, err := l.Snapshot()
	require.Error(t, err)
	require.True(t, l.wantSnapshot)
	l.snapshot, l.wantSnapshot = &eraftpb.Snapshot{Metadata: &eraftpb.SnapshotMetadata{Index: 37}}, false
	s, err := l.Snapshot()
	require.NoError(t, err)
	require.EqualValues(t, 37, s.Metadata.Index)

	l.applied = 40
	_, err = l.Snapshot()
	require.Error(t, err, "now there can be one for both")
	require.True(t, l.wantSnapshot)
}

// Small entries take more memory than their data.
func TestWindowCountsItsMemory(t *testing.T) {
	l := new(peerLog)
	l.keep(make([]eraftpb.Entry, 100))
	require.GreaterOrEqual(t, l.windowBytes, uint64(100*unsafe.Sizeof(eraftpb.Entry{})))
}
