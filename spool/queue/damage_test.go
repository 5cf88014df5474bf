package queue_test

import (
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/files/records"
	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/spool/queue"
	"github.com/shoal-kv/shoal/test/testkit/recordtest"
)

const (
	firstRows  = "00000000000000000001.rows"
	firstNotes = "00000000000000000001.notes"
	// little is a limit that makes the reserve small, and lets a segment have 1000 bytes.
	little = 8000
)

func contentOf(t *testing.T, disk vfs.Dir, name string) []byte {
	f, err := disk.Open(name)
	require.NoError(t, err)
	content, err := io.ReadAll(f)
	require.NoError(t, err)
	return content
}

func replace(t *testing.T, disk vfs.Dir, name string, content []byte) {
	f, err := disk.Create(name)
	require.NoError(t, err)
	_, err = f.Write(append([]byte{}, content...))
	require.NoError(t, err)
	require.NoError(t, f.Sync())
}

// filled returns a queue with one row in each record, and the offsets behind the records.
func filled(t *testing.T, disk vfs.Dir, rows int) (q *queue.Queue, ends []int) {
	q, err := queue.Open(disk, little)
	require.NoError(t, err)
	for n := range rows {
		require.NoError(t, q.Append(1, queue.Attempt{}, []queue.Pair{pair(7 * n)}))
		ends = append(ends, int(q.Counts().Bytes))
	}
	return q, ends
}

// opened opens a queue with these files, and returns its unfinished rows and what it has logged.
func opened(t *testing.T, files map[string][]byte) (*queue.Queue, []queue.Row, recordtest.Outcome) {
	disk := newDisk()
	for name, content := range files {
		replace(t, disk, name, content)
	}
	core, logs := observer.New(zap.WarnLevel)
	q, err := queue.OpenWith(disk, little, nil, zap.New(core))
	require.NoError(t, err)
	rows := read(t, q)
	return q, rows, recordtest.Outcome{
		Damage: logs.FilterMessageSnippet("behind the damage").Len() > 0,
		Cut:    logs.FilterMessageSnippet("incomplete record").Len() > 0,
	}
}

// Each row before an intact one is read or counted. After a Close, that holds for all rows.
func TestRowsFollowTheRuleOfRecords(t *testing.T) {
	disk := newDisk()
	q, ends := filled(t, disk, 5)
	q.Close()
	notes := contentOf(t, disk, firstNotes)
	open := func(content []byte) recordtest.Outcome {
		q, rows, o := opened(t, map[string][]byte{firstRows: content})
		accepted := uint64(0)
		for _, r := range rows {
			require.Equal(t, pair(7*int(r.ID-1)), r.Pair)
			o.Read, accepted = append(o.Read, int(r.ID-1)), r.ID
		}
		require.Equal(t, accepted-uint64(len(rows)), q.Counts().Lost[queue.Unreadable])

		q, again, _ := opened(t, map[string][]byte{firstRows: content, firstNotes: notes})
		require.Equal(t, rows, again)
		require.EqualValues(t, len(ends)-len(rows), q.Counts().Lost[queue.Unreadable])
		require.EqualValues(t, len(rows), q.Counts().Waiting)
		return o
	}
	recordtest.Check(t, recordtest.File{Content: contentOf(t, disk, firstRows), Ends: ends, Salvages: true, Open: open})
}

func TestNotesFollowTheRuleOfRecords(t *testing.T) {
	disk := newDisk()
	q, _ := filled(t, disk, 5)
	states, ends := len(contentOf(t, disk, firstNotes)), []int{}
	for id := range uint64(4) {
		require.NoError(t, q.HandedOver(9, false, []uint64{id + 1}))
		ends = append(ends, len(contentOf(t, disk, firstNotes))-states)
	}
	notes, segment := contentOf(t, disk, firstNotes), contentOf(t, disk, firstRows)
	open := func(content []byte) recordtest.Outcome {
		_, rows, o := opened(t, map[string][]byte{firstRows: segment, firstNotes: append(notes[:states:states], content...)})
		for i := range ends {
			if rows[0].ID == uint64(i+1) {
				rows = rows[1:]
			} else {
				o.Read = append(o.Read, i)
			}
		}
		return o
	}
	recordtest.Check(t, recordtest.File{Content: notes[states:], Ends: ends, Salvages: true, Open: open})
}

func TestADamagedStateLosesNothing(t *testing.T) {
	disk := newDisk()
	q, _ := filled(t, disk, 3)
	require.NoError(t, q.HandedOver(9, false, []uint64{1, 2, 3}))
	q, err := queue.Open(disk, little)
	require.NoError(t, err)
	const name = "00000000000000000002.notes"
	notes := contentOf(t, disk, name)
	for at := range notes {
		notes[at] ^= 1
		after, _, _ := opened(t, map[string][]byte{name: notes})
		require.Equal(t, q.Counts(), after.Counts(), "byte %d", at)
		notes[at] ^= 1
	}
}

// The rows of a deleted segment are counted, and do not keep the queue from becoming empty.
func TestAMissingSegmentIsCounted(t *testing.T) {
	disk := newDisk()
	q, _ := filled(t, disk, 30)
	q.Close()
	names, err := disk.List()
	require.NoError(t, err)
	segments := 0
	for _, name := range names {
		if !strings.HasSuffix(name, ".rows") {
			continue
		}
		segments++
		without := crashed(disk, rand.New(rand.NewPCG(1, 1)))
		require.NoError(t, without.Remove(name))
		q, err := queue.Open(without, little)
		require.NoError(t, err)
		var ids []uint64
		for _, r := range read(t, q) {
			ids = append(ids, r.ID)
		}
		require.NoError(t, q.HandedOver(9, false, ids))
		c := q.Counts()
		require.Less(t, len(ids), 30, name)
		require.EqualValues(t, 30-len(ids), c.Lost[queue.Unreadable], name)
		require.EqualValues(t, 30-len(ids), q.NewlyUnreadable(), name)
		require.Zero(t, q.NewlyUnreadable(), name)
		require.Zero(t, c.Waiting, name)
		require.Zero(t, c.Bytes, name)
	}
	require.Greater(t, segments, 2)
}

// What a restart finds after a failed sync is still there after a power failure.
func TestAFailedSyncIsNotTrusted(t *testing.T) {
	for _, suffix := range []string{".rows", queue.LosersFile} {
		for seed := range uint64(10) {
			fs := vfs.NewMemFS()
			disk := fs.Dir("spool")
			q, _ := filled(t, disk, 2)
			fs.FailSyncs(syscall.EIO)
			var err error
			want := 2
			if suffix == queue.LosersFile {
				err = q.Lose([]queue.Loser{{Row: read(t, q)[0], Reason: "newer"}})
			} else {
				err, want = q.Append(1, queue.Attempt{}, []queue.Pair{pair(2)}), 3
			}
			require.ErrorIs(t, err, syscall.EIO)
			fs.Exit()
			q, err = queue.Open(disk, little)
			require.NoError(t, err)
			rows, lost := read(t, q), losers(t, disk)
			require.Equal(t, want, len(rows)+len(lost))

			booted := crashed(disk, rand.New(rand.NewPCG(seed, 1)))
			q, err = queue.Open(booted, little)
			require.NoError(t, err)
			require.Equal(t, rows, read(t, q), suffix)
			require.Equal(t, lost, losers(t, booted), suffix)
		}
	}
}

func TestRowsInADeletedFileAreNotAccepted(t *testing.T) {
	dir := vfs.Dir{FS: vfs.OS{}, Path: t.TempDir()}
	q, _ := filled(t, dir, 1)
	defer q.Close()
	require.NoError(t, dir.Remove(firstRows))
	require.ErrorIs(t, q.Append(1, queue.Attempt{}, []queue.Pair{pair(1)}), files.ErrGone)
	require.ErrorIs(t, q.Failed(), files.ErrGone)
}

// Release 0.3.0 writes the state once, and no note with the last accepted row.
func TestNotesOfARelease(t *testing.T) {
	disk := newDisk()
	_, ends := filled(t, disk, 4)
	var notes []byte
	for _, note := range []string{
		`{"state":{"finished":[[1,1]],"tried":null,"own":[5],"newest":5,"purged":0,"losers":0,"handed_over":1,"lost":null}}`,
		`{"rows":[[4,4]],"commit":9}`,
	} {
		notes = records.AppendFrame(notes, func(b []byte) []byte { return append(b, note...) })
	}
	segment := contentOf(t, disk, firstRows)
	_, rows, logged := opened(t, map[string][]byte{firstRows: segment, firstNotes: notes})
	require.Len(t, rows, 2)
	require.Zero(t, logged)

	// If the end of the segment is lost, the next row must not get the number of a finished one.
	q, _, _ := opened(t, map[string][]byte{firstRows: segment[:ends[1]], firstNotes: notes})
	require.NoError(t, q.Append(1, queue.Attempt{}, []queue.Pair{pair(5)}))
	require.EqualValues(t, 5, read(t, q)[0].ID)
	require.EqualValues(t, 1, q.Counts().Lost[queue.Unreadable])
}
