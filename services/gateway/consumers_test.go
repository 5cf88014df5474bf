package gateway

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/spill"
	"github.com/shoal-kv/shoal/watch"
)

const backlogCommits, backlogValue = 150, 1 << 20

// addBacklog adds commits from the timestamp 11 on, the newest first.
func addBacklog(f *feed) error {
	value := make([]byte, backlogValue)
	for i := range uint64(backlogCommits) {
		c := watch.Change{Key: []byte{byte(i)}, Value: value, CommitTS: 10 + backlogCommits - i}
		if err := f.add(&watch.Batch{Resolved: 10, Changes: []watch.Change{c}}, keptBytes); err != nil {
			return err
		}
	}
	return f.add(&watch.Batch{Resolved: 200}, keptBytes)
}

// A backlog above maxPending ends an ordinary watch. One feed serves all of it to a consumer, as fast as that
// consumer reads.
func TestAConsumersBacklogMayExceedTheMemory(t *testing.T) {
	require.Equal(t, errcode.TooOld, errcode.Of(addBacklog(newFeed(feedName{}, 10, 200))))
	if !spill.HasRoom(backlogCommits * backlogValue) {
		t.Skip("TMPDIR is not on a disk")
	}
	f := newFeed(feedName{held: true}, 10, 200)
	defer f.pending.Close()
	require.NoError(t, addBacklog(f))
	ended, end := context.WithCancel(t.Context())
	end()
	for at := uint64(10); at < 10+backlogCommits; {
		v := f.view()
		if at == v.head {
			require.ErrorIs(t, f.drain(ended, keptBytes), context.Canceled, "nobody wants more yet")
			f.want(at)
			require.NoError(t, f.drain(t.Context(), keptBytes))
			require.Less(t, f.logBytes, 2*keptBytes)
			continue
		}
		changes, _ := v.after(at, keyrange.Range{})
		require.Len(t, changes, 1)
		require.Equal(t, at+1, changes[0].position)
		at++
	}
	require.True(t, f.view().done)
}

// Without room for files, the feed serves the oldest changes, and ends there. The next feed gets the others.
func TestAConsumersBacklogWithoutFiles(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	f := newFeed(feedName{held: true}, 10, 200)
	require.NoError(t, addBacklog(f))
	v := f.view()
	require.True(t, v.done)
	require.GreaterOrEqual(t, len(v.log), maxPending/2/backlogValue)
	require.EqualValues(t, 10+len(v.log), v.head)
}
