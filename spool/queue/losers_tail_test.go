package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/spool/queue"
)

// Garbage that a power cut leaves behind the last loser is cut off, also if it contains newlines.
func TestGarbageBehindTheLosersIsCutOff(t *testing.T) {
	disk := newDisk()
	q, err := queue.Open(disk, 64<<10)
	require.NoError(t, err)
	require.NoError(t, q.Append(1, queue.Attempt{}, []queue.Pair{pair(0)}))
	row := read(t, q)[0]
	require.NoError(t, q.Lose([]queue.Loser{{Row: row, Reason: "newer"}}))

	f, err := disk.Append(queue.LosersFile)
	require.NoError(t, err)
	_, err = f.Write([]byte("\x84\xdd\n\x94\n\x89"))
	require.NoError(t, err)
	require.NoError(t, f.Close())

	_, err = queue.Open(disk, 64<<10)
	require.NoError(t, err)
	require.Equal(t, []uint64{row.ID}, losers(t, disk))
}
