package backup

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/golang/snappy"
	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/files/records"
	"github.com/shoal-kv/shoal/test/testkit/recordtest"
)

// fileOf returns a file of release 0.3.0 with the changes after a timestamp. It has a record for each key,
// which ends 10 later than the one before. fileOf also returns the offsets behind the records.
func fileOf(t *testing.T, after uint64, keys ...string) (content []byte, ends []int) {
	for _, key := range keys {
		rows := &cdcpb.Event_Entries{Entries: []*cdcpb.Event_Row{put(key, after+5)}}
		after += 10
		text, err := (&cdcpb.ChangeDataEvent{
			Events: []*cdcpb.Event{{Event: &cdcpb.Event_Entries_{Entries: rows}}}, ResolvedTs: &cdcpb.ResolvedTs{Ts: after},
		}).Marshal()
		require.NoError(t, err)
		content = records.AppendFrame(content, func(b []byte) []byte { return append(b, snappy.Encode(nil, text)...) })
		ends = append(ends, len(content))
	}
	return content, ends
}

func (l *testLog) file(after uint64, content []byte) string {
	return l.write(fmt.Sprintf("%020d%s", after, changesSuffix), content)
}

func TestChangesFollowTheRuleOfRecords(t *testing.T) {
	content, ends := fileOf(t, 10, "a", string(make([]byte, 500)), string(bytes.Repeat([]byte("value"), 30)), "b")
	recordtest.Check(t, recordtest.File{Content: content, Ends: ends, Open: func(content []byte) (o recordtest.Outcome) {
		c := &changeFiles{end: 10}
		require.NoError(t, c.readRecords("", bytes.NewReader(content), int64(len(content)), func(e *cdcpb.ChangeDataEvent) error {
			o.Read = append(o.Read, int(e.ResolvedTs.Ts/10-2))
			return nil
		}))
		o.Damage, o.Cut = c.damage != nil, c.torn != nil
		return o
	}})
}

// A crash leaves an incomplete record at the end of a file. The next file, or a chunk, continues before it.
func TestChunksContinueBehindFiles(t *testing.T) {
	l := newLog(t)
	for _, after := range []uint64{10, 20} {
		content, _ := fileOf(t, after, "a", "b")
		l.file(after, content[:len(content)-1])
	}
	require.Contains(t, l.open().Torn(), "ends with an incomplete record")
	require.Equal(t, []string{"a15", "a25"}, l.replay(l.open(), Latest))
	l.chunk("a", 30, 1, 40, put("b", 35))
	require.Empty(t, l.open().Torn())
	require.Equal(t, []string{"a15", "a25", "b35"}, l.replay(l.open(), Latest))
}

func TestDamagedFilesAreFetchedAgain(t *testing.T) {
	l := newLog(t)
	content, ends := fileOf(t, 10, "a", "b", "c")
	content[ends[0]+2] ^= 1
	path := l.file(10, content)
	require.NoError(t, l.reach(20))
	require.ErrorContains(t, l.reach(21), fmt.Sprintf("%s is damaged at byte %d", path, ends[0]))
	later, _ := fileOf(t, 40, "d")
	l.file(40, later)
	require.ErrorContains(t, l.reach(Latest), path+" is damaged or incomplete")
	l.chunk("a", 20, 1, 50, put("b", 25), put("c", 35), put("d", 45))
	require.Equal(t, []string{"a15", "b25", "c35", "d45"}, l.replay(l.open(), Latest))
}

func FuzzReadChanges(f *testing.F) {
	f.Add([]byte{1, 0, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(_ *testing.T, content []byte) {
		_ = new(changeFiles).readRecords("", bytes.NewReader(content), int64(len(content)), func(*cdcpb.ChangeDataEvent) error { return nil })
	})
}
