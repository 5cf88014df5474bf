package queue_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/spool/queue"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

// used returns a queue with a loser, a row in doubt, and two more rows.
func used(t *testing.T, disk vfs.Dir, keys *encryption.Keys) *queue.Queue {
	q, err := queue.OpenWith(disk, plenty>>20, keys, zap.NewNop())
	require.NoError(t, err)
	for n := range 4 {
		require.NoError(t, q.Append(1<<20, queue.Attempt{}, []queue.Pair{pair(n)}))
	}
	require.NoError(t, q.Lose([]queue.Loser{{Row: read(t, q)[0], Reason: "newer"}}))
	require.NoError(t, q.Try(queue.Attempt{Start: 5, Primary: pair(1).Key}, []uint64{2}))
	return q
}

func TestNoFileOfAnEncryptedQueueHasAKey(t *testing.T) {
	for master, want := range map[string][]string{"": {firstNotes, firstRows, queue.LosersFile}, "a": nil} {
		disk, keys := newDisk(), new(testkeys.Vault).Start(t, master, "")
		used(t, disk, keys).Close()
		names, err := disk.List()
		require.NoError(t, err)
		var marked []string
		for _, name := range names {
			content := contentOf(t, disk, name)
			if bytes.Contains(content, []byte("key-")) || bytes.Contains(content, []byte("a2V5LTE")) { // also in base64
				marked = append(marked, name)
			}
		}
		require.Equal(t, want, marked)

		line, err := queue.OpenLoser(keys, contentOf(t, disk, queue.LosersFile))
		require.NoError(t, err)
		loser, err := queue.ParseLoser(line)
		require.NoError(t, err)
		require.Equal(t, pair(0), loser.Pair)
	}
}

func TestAnEncryptedQueueTellsDamageFromAMissingKey(t *testing.T) {
	disk, keys := newDisk(), new(testkeys.Vault).Start(t, "a", "")
	used(t, disk, keys).Close()
	for _, wrong := range []*encryption.Keys{nil, new(testkeys.Vault).Start(t, "a", "")} {
		require.ErrorAs(t, queue.CheckKeys(disk, wrong), new(*encryption.UnknownKeyError))
		_, err := queue.OpenWith(disk, little, wrong, zap.NewNop())
		require.ErrorAs(t, err, new(*encryption.UnknownKeyError))
	}

	rows := contentOf(t, disk, firstRows)
	rows[len(rows)*5/8] ^= 1 // the third
	replace(t, disk, firstRows, rows)
	q, err := queue.OpenWith(disk, little, keys, zap.NewNop())
	require.NoError(t, err)
	left := read(t, q)
	require.Equal(t, []queue.Pair{pair(1), pair(3)}, []queue.Pair{left[0].Pair, left[1].Pair})
	require.Equal(t, pair(1).Key, left[0].Tried.Primary)
	require.Equal(t, map[string]uint64{"newer": 1, queue.Unreadable: 1}, q.Counts().Lost)
}
