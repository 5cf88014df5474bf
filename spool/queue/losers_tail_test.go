package queue_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/testkit/crashdisk"
	"github.com/shoal-kv/shoal/spool/queue"
)

// Garbage that a power cut leaves behind the last loser is cut off, also if it contains newlines.
func TestGarbageBehindTheLosersIsCutOff(t *testing.T) {
	disk := crashdisk.New(plenty)
	q, err := queue.Open(disk, 64<<10)
	require.NoError(t, err)
	require.NoError(t, q.Append(1, queue.Attempt{}, []queue.Pair{pair(0)}))
	row := read(t, q)[0]
	require.NoError(t, q.Lose([]queue.Loser{{Row: row, Reason: "newer"}}))

	size, err := disk.Size(queue.LosersFile)
	require.NoError(t, err)
	f, err := disk.OpenReadWrite(queue.LosersFile, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("\x84\xdd\n\x94\n\x89"), size)
	require.NoError(t, err)
	require.NoError(t, f.Close())

	_, err = queue.Open(disk, 64<<10)
	require.NoError(t, err)
	require.Equal(t, []uint64{row.ID}, losers(t, disk))
}
