package backup

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// testLog is the log of a backup at timestamp 10.
type testLog struct {
	t *testing.T
	m *Manifest
}

func newLog(t *testing.T) *testLog {
	return &testLog{t, &Manifest{ID: "id", Data: registration.TxnData, Timestamp: 10, place: placeOf(t, t.TempDir())}}
}

// put returns a change whose value is its commit timestamp.
func put(key string, ts uint64) *cdcpb.Event_Row {
	return &cdcpb.Event_Row{
		Type: cdcpb.Event_COMMITTED, OpType: cdcpb.Event_Row_PUT, Key: []byte(key), Value: fmt.Append(nil, ts), CommitTs: ts,
	}
}

// write writes a file of the log, and returns its path.
func (l *testLog) write(name string, data []byte) string {
	path := l.m.place.Sub(changesDir).Path(name)
	require.NoError(l.t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(l.t, os.WriteFile(path, data, 0o600))
	return path
}

func (l *testLog) chunk(run string, from, number, resolved uint64, rows ...*cdcpb.Event_Row) string {
	name := chunkName{from, run, number, resolved, len(appendGaps(nil, rows)) > 0}.String()
	data, err := encodeChunk(&chunkHeader{Name: name, Backup: l.m.ID}, rows)
	require.NoError(l.t, err)
	return l.write(name, data)
}

func (l *testLog) open() *Changes {
	c, err := OpenChanges(l.t.Context(), l.m)
	require.NoError(l.t, err)
	return c
}

func (l *testLog) reach(ts uint64) error {
	_, err := l.open().Reach(l.t.Context(), Moment{Timestamp: ts})
	return err
}

// replay returns the changes up to a timestamp.
func (l *testLog) replay(c *Changes, until uint64) (changes []string) {
	until, err := c.Reach(l.t.Context(), Moment{Timestamp: until})
	require.NoError(l.t, err)
	require.NoError(l.t, c.each(l.t.Context(), until, func(r Row) error {
		changes = append(changes, string(r.Key)+string(r.Value))
		return nil
	}))
	return changes
}

// Each commit is replayed once, although runs overlap and chunks have commits above their timestamp.
func TestRunsOverlap(t *testing.T) {
	l := newLog(t)
	l.chunk("a", 10, 1, 20, put("k", 15), put("k", 25))
	l.chunk("a", 10, 2, 30, put("k", 28), put("j", 45))
	l.chunk("b", 20, 1, 22, put("k", 25), put("k", 28), put("k", 35))
	l.chunk("b", 20, 2, 50, put("j", 45), put("k", 55))
	l.chunk("c", 20, 1, 26, put("k", 25)) // a run that was paused
	require.Equal(t, []string{"k15", "k25", "k28", "k35", "j45"}, l.replay(l.open(), Latest))
	require.Equal(t, []string{"k15", "k25"}, l.replay(l.open(), 25))
	require.Empty(t, l.replay(l.open(), 10))
	require.ErrorContains(t, l.reach(51), "is not between them")
	require.ErrorContains(t, l.reach(9), "is not between them")
}

// A bad chunk is never taken for the end of the log. The moments before it can be restored, and a later run
// that repeats its changes ends the damage.
func TestDamagedChunks(t *testing.T) {
	change := func(do func([]byte) []byte) func(*testLog, string) {
		return func(l *testLog, path string) {
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(path, do(data), 0o600))
		}
	}
	for _, tc := range []struct {
		want   string
		damage func(l *testLog, path string)
	}{
		{"its checksum is wrong", change(func(b []byte) []byte { b[len(b)/2] ^= 1; return b })},
		{"its checksum is wrong", change(func(b []byte) []byte { return b[:len(b)-1] })},
		{"its checksum is wrong", change(func(b []byte) []byte { return append(b, 0) })},
		{"the chunk before", func(_ *testLog, path string) { require.NoError(t, os.Remove(path)) }},
		{"it was written as", func(l *testLog, path string) { require.NoError(t, os.Rename(l.chunk("f", 10, 2, 30), path)) }},
		{`for the backup "other"`, func(l *testLog, _ string) {
			(&testLog{t, &Manifest{ID: "other", place: l.m.place}}).chunk("a", 10, 2, 30)
		}},
	} {
		l := newLog(t)
		l.chunk("a", 10, 1, 20, put("k", 15))
		path := l.chunk("a", 10, 2, 30, put("k", 25))
		l.chunk("a", 10, 3, 40, put("k", 35))
		tc.damage(l, path)
		require.NoError(t, l.reach(20))
		for _, ts := range []uint64{21, Latest} {
			require.ErrorContains(t, l.reach(ts), tc.want)
			require.ErrorContains(t, l.reach(ts), "--until 20")
		}
		l.chunk("b", 20, 1, 39, put("k", 25), put("k", 35))
		require.ErrorContains(t, l.reach(Latest), "--until 39")
		l.chunk("b", 20, 2, 40)
		require.Equal(t, []string{"k15", "k25", "k35"}, l.replay(l.open(), Latest))
	}
}

// The next run begins before a last chunk of which the server has kept only a part.
func TestLastChunkIsRead(t *testing.T) {
	l := newLog(t)
	l.chunk("a", 10, 1, 20)
	require.NoError(t, os.Truncate(l.chunk("a", 10, 2, 30), 10))
	require.EqualValues(t, 20, l.open().End)
}

func TestHoleBetweenRuns(t *testing.T) {
	l := newLog(t)
	l.chunk("a", 10, 1, 20)
	l.chunk("b", 30, 1, 40)
	require.ErrorContains(t, l.reach(Latest), "the chunks before")
	require.NoError(t, l.reach(20))
}

// `backup` prints its time in whole seconds.
func TestPrintedTimeOfABackupIsCovered(t *testing.T) {
	second := time.Unix(1_700_000_000, 0)
	first := timestamp.At(second.Add(700*time.Millisecond)) + 3
	require.Equal(t, first, Moment{timestamp.At(second), true}.In(first, first))
	require.Less(t, Moment{timestamp.At(second.Add(-time.Second)), true}.In(first, first), first)
}

// A chunk that was written late lists the keyspaces of a later time than its changes.
func TestKeyspacesOfAMoment(t *testing.T) {
	at := func(second int64) uint64 { return timestamp.At(time.Unix(second, 0)) }
	space := func(id uint32, name string, state api.KeyspaceState, created, changed int64) api.Keyspace {
		return api.Keyspace{ID: id, Name: name, State: state, CreatedAt: created, StateChangedAt: changed}
	}
	row := func(id uint32, second int64) *cdcpb.Event_Row {
		return put(string(keyspace.Prefix(keyspace.Txn, id))+fmt.Sprint(id), at(second))
	}
	l := newLog(t)
	l.m.Data = registration.KeyspaceData
	l.m.Keyspaces = []api.Keyspace{space(1, "shop", api.KeyspaceEnabled, 1, 1), space(2, "bank", api.KeyspaceEnabled, 1, 1)}
	h := chunkHeader{Name: chunkName{10, "a", 1, at(100), false}.String(), Backup: l.m.ID, Keyspaces: []api.Keyspace{
		space(2, "bank", api.KeyspaceDisabled, 1, 30), space(3, "before", api.KeyspaceArchived, 0, 0),
		space(4, "brief", api.KeyspaceArchived, 10, 30), space(5, "shop", api.KeyspaceEnabled, 40, 40),
	}}
	data, err := encodeChunk(&h, []*cdcpb.Event_Row{row(1, 15), row(4, 15), row(5, 45)})
	require.NoError(t, err)
	l.write(h.Name, data)
	c := l.open()
	for second, want := range map[int64]string{
		20: "1 shop ENABLED, 2 bank ENABLED, 4 brief ARCHIVED, shop/1 brief/4 ",
		50: "2 bank DISABLED, 5 shop ENABLED, shop/5 ",
	} {
		got := ""
		all, _ := c.keyspacesAt(at(second))
		for _, k := range all {
			got += fmt.Sprintf("%d %s %s, ", k.ID, k.Name, k.State)
		}
		require.NoError(t, c.bySpace(t.Context(), at(second), func(keyspace string, r Row) error {
			got += keyspace + "/" + string(r.Key) + " "
			return nil
		}))
		require.Equal(t, want, got)
	}
}

func FuzzChunk(f *testing.F) {
	data, err := encodeChunk(&chunkHeader{Name: "name"}, []*cdcpb.Event_Row{put("k", 1)})
	require.NoError(f, err)
	f.Add(data[len(chunkMagic)+4:])
	f.Fuzz(func(_ *testing.T, packed []byte) {
		_, _ = parseChunkName(string(packed))
		_, _, _ = decodeChunk(append(binary.BigEndian.AppendUint32([]byte(chunkMagic), checksum(packed)), packed...))
	})
}
