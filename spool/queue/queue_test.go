package queue_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/spool/queue"
)

const plenty = 1 << 40

func newDisk() vfs.Dir { return vfs.NewMemFS().Dir("spool") }

// crashed returns what a disk has after a power cut.
func crashed(disk vfs.Dir, rng *rand.Rand) vfs.Dir {
	return disk.FS.(*vfs.MemFS).AfterCrash(func(n int) int { return rng.IntN(n + 1) }).Dir(disk.Path)
}

func setCapacity(disk vfs.Dir, bytes int64) { disk.FS.(*vfs.MemFS).SetCapacity(bytes) }

func pair(n int) queue.Pair {
	return queue.Pair{Key: fmt.Appendf(nil, "key-%d", n), Value: bytes.Repeat([]byte{'v'}, 1+n%300)}
}

// read returns all rows that Read returns.
func read(t require.TestingT, q *queue.Queue) (rows []queue.Row) {
	for {
		more, ok, err := q.Read()
		require.NoError(t, err)
		if !ok {
			return rows
		}
		rows = append(rows, more...)
	}
}

// losers returns the numbers in the file of losers.
func losers(t require.TestingT, d vfs.Dir) (ids []uint64) {
	f, err := d.Open(queue.LosersFile)
	if err != nil {
		return nil
	}
	text, err := io.ReadAll(f)
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		var l struct{ Spool struct{ ID uint64 } }
		require.NoError(t, json.Unmarshal([]byte(line), &l), line)
		ids = append(ids, l.Spool.ID)
	}
	return ids
}

// TestCrashes cuts the power at any moment, and fills the disk. Each accepted row must then be unfinished, or
// have the one end that was noted.
func TestCrashes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		disk := newDisk()
		q, err := queue.Open(disk, 64<<10) // small segments
		require.NoError(t, err)
		accepted, next := make(map[string]bool), 0           // keys; each occurs once
		handed, lost := map[uint64]bool{}, map[uint64]bool{} // as noted
		var open []queue.Row
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch n := rng.IntN(12); {
			case n < 5:
				rows := make([]queue.Pair, 1+rng.IntN(20))
				for i := range rows {
					rows[i] = pair(next)
					next++
				}
				if q.Append(uint64(next), queue.Attempt{}, rows) == nil {
					for _, r := range rows {
						accepted[string(r.Key)] = true
					}
				}
			case n < 10:
				open = append(open, read(t, q)...)
				rng.Shuffle(len(open), func(i, j int) { open[i], open[j] = open[j], open[i] })
				some := open[:rng.IntN(len(open)+1)]
				if len(some) == 0 {
					continue
				}
				ids, all := make([]uint64, len(some)), make([]queue.Loser, len(some))
				for i, r := range some {
					ids[i], all[i] = r.ID, queue.Loser{Row: r, Reason: "newer"}
				}
				end := handed
				if n < 7 {
					err, end = q.Lose(all), lost
				} else if err = q.Try(queue.Attempt{Start: uint64(next)}, ids); err == nil {
					err = q.HandedOver(uint64(next)+1, false, ids)
				}
				if err == nil {
					for _, id := range ids {
						end[id] = true
					}
					open = open[len(some):]
				}
			case n == 10:
				setCapacity(disk, int64(rng.IntN(2))*plenty)
			default:
				disk = crashed(disk, rng)
				setCapacity(disk, plenty)
				q, err = queue.Open(disk, 64<<10)
				require.NoError(t, err)
				open = nil
			}
		}
		disk = crashed(disk, rng)
		setCapacity(disk, plenty)
		q, err = queue.Open(disk, 64<<10)
		require.NoError(t, err)
		left := make(map[string]bool)
		for _, r := range read(t, q) {
			require.False(t, handed[r.ID] || lost[r.ID], "row %d has ended, and is there again", r.ID)
			left[string(r.Key)] = true
		}
		inFile := make(map[uint64]bool)
		for _, id := range losers(t, disk) {
			require.False(t, inFile[id], "row %d is in the file of losers twice", id)
			inFile[id] = true
		}
		for id := range lost {
			require.True(t, inFile[id], "row %d is not in the file of losers", id)
		}
		c := q.Counts()
		require.Equal(t, c.Accepted, c.HandedOver+c.Waiting+c.Lost["newer"])
		require.Zero(t, c.Lost["unreadable"])
		require.EqualValues(t, len(left), c.Waiting)
		require.Len(t, inFile, int(c.Lost["newer"]))
		require.LessOrEqual(t, len(accepted), int(c.Accepted))
		require.Len(t, handed, int(c.HandedOver), "only noted rows count as handed over")
	})
}

// TestTheFullDiskEmpties fills the disk with rows. They can leave nevertheless, and then there is space
// again.
func TestTheFullDiskEmpties(t *testing.T) {
	disk := newDisk()
	setCapacity(disk, 9<<20) // with the reserve of 8 MiB
	q, err := queue.Open(disk, plenty)
	require.NoError(t, err)
	n := 0
	for ; ; n++ {
		if err := q.Append(1, queue.Attempt{}, []queue.Pair{pair(n)}); err != nil {
			require.ErrorContains(t, err, "no space left on device")
			break
		}
	}
	rows := read(t, q)
	require.Len(t, rows, n)
	ids := make([]uint64, n)
	for i, r := range rows {
		ids[i] = r.ID
	}
	require.NoError(t, q.Lose([]queue.Loser{{Row: rows[0], Reason: "newer"}}))
	require.NoError(t, q.Try(queue.Attempt{Start: 2}, ids[1:]))
	require.NoError(t, q.HandedOver(3, false, ids[1:]))
	require.Greater(t, disk.FS.(*vfs.MemFS).Used(), uint64(8<<20), "the reserve is back")
	require.NoError(t, q.Append(4, queue.Attempt{}, []queue.Pair{pair(n)}))
}

func TestLimit(t *testing.T) {
	q, err := queue.Open(newDisk(), 10_000)
	require.NoError(t, err)
	for err == nil {
		err = q.Append(1, queue.Attempt{}, []queue.Pair{pair(299)})
	}
	require.ErrorIs(t, err, queue.ErrFull)
	require.LessOrEqual(t, q.Counts().Bytes, int64(10_000))
}

// TestAttemptsSurvive restarts between the note about a transaction and its commit.
func TestAttemptsSurvive(t *testing.T) {
	disk := newDisk()
	q, err := queue.Open(disk, plenty)
	require.NoError(t, err)
	own, later := queue.Attempt{Start: 5, Primary: []byte("a")}, queue.Attempt{Start: 7, Primary: []byte("key-1")}
	require.NoError(t, q.Append(6, own, []queue.Pair{pair(0), pair(1), pair(2)}))
	require.NoError(t, q.Try(later, []uint64{2, 3}))
	require.NoError(t, q.HandedOver(9, false, []uint64{3}))
	q, err = queue.Open(crashed(disk, rand.New(rand.NewPCG(1, 1))), plenty)
	require.NoError(t, err)
	rows := read(t, q)
	require.Len(t, rows, 2)
	require.Equal(t, own, rows[0].Tried)
	require.True(t, rows[0].Direct)
	require.Equal(t, later, rows[1].Tried)
	require.False(t, rows[1].Direct)
	require.True(t, q.Own(9))
	require.NoError(t, q.Append(8, queue.Attempt{}, []queue.Pair{pair(3)}))
	require.Equal(t, uint64(10), read(t, q)[0].Accepted, "it is younger than what its queue has committed")
}

// TestDamage flips a byte in the middle of the queue. The rows behind it can still be handed over.
func TestDamage(t *testing.T) {
	dir := vfs.Dir{FS: vfs.OS{}, Path: t.TempDir()}
	q, err := queue.Open(dir, 8000) // a segment ends at 1000 bytes
	require.NoError(t, err)
	for n := range 20 {
		require.NoError(t, q.Append(1, queue.Attempt{}, []queue.Pair{pair(150 + n)}))
	}
	q.Close()
	const first = "00000000000000000001.rows"
	f, err := dir.Open(first)
	require.NoError(t, err)
	text, err := io.ReadAll(f)
	require.NoError(t, err)
	text[20] ^= 1
	out, err := dir.Create(first)
	require.NoError(t, err)
	_, err = out.Write(text)
	require.NoError(t, err)

	q, err = queue.Open(dir, 8000)
	require.NoError(t, err)
	rows := read(t, q)
	c := q.Counts()
	require.NotZero(t, c.Lost["unreadable"])
	require.EqualValues(t, 20, c.Lost["unreadable"]+uint64(len(rows)))
	require.EqualValues(t, 20, rows[len(rows)-1].ID)
}
