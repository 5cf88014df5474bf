package gateway

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/watch"
)

// A backlog above maxPending ends an ordinary watch. The feed of a consumer serves its oldest changes, and
// ends there, so that the next feed gets the others.
func TestAConsumersBacklogMayExceedTheMemory(t *testing.T) {
	const commits, size = 80, 1 << 20
	backlog := func() *watch.Batch {
		b, value := &watch.Batch{Resolved: 10}, make([]byte, size)
		for i := range uint64(commits) {
			b.Changes = append(b.Changes, watch.Change{Key: []byte{byte(i)}, Value: value, CommitTS: 10 + commits - i})
		}
		return b
	}
	require.Equal(t, errcode.TooOld, errcode.Of(newFeed(feedName{}, 10, 200).add(backlog(), keptBytes)))

	f := newFeed(feedName{held: true}, 10, 200)
	require.NoError(t, f.add(backlog(), keptBytes))
	require.NoError(t, f.add(&watch.Batch{Resolved: 200}, keptBytes))
	v := f.view()
	require.True(t, v.done)
	require.Len(t, v.log, maxPending/2/size)
	require.EqualValues(t, 10+len(v.log), v.head)
}
