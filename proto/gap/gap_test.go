package gap

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// However many gaps a list has joined, it reports each of them to a feed that begins before it.
func TestNoGapIsOmitted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var list, all List
		for i := range rapid.Uint64Range(1, 40).Draw(t, "gaps") {
			key := rapid.ByteRange('a', 'y').Draw(t, "key")
			g := Gap{Start: []byte{key}, End: []byte{key + 1}, Cause: 1 << (i % 3), Index: i + 1}
			list, all = list.Add(g), append(all, g)
			if rapid.Bool().Draw(t, "stamp") {
				index := rapid.Uint64Range(0, i+1).Draw(t, "index")
				list, all = list.Stamp(index, 100+i), all.Stamp(index, 100+i)
			}
		}
		require.LessOrEqual(t, len(list), maxGaps)
		for _, g := range all {
			var causes Cause
			for _, found := range list.Within(g.Start, g.End).After(g.Timestamp - 1) {
				causes |= found.Cause
			}
			require.NotZero(t, causes&g.Cause, "%+v is not in %+v", g, list)
		}
	})
}

// A backup after a deletion stays a base for --since, however many bulk loads follow.
func TestOldDeletionKeepsItsTimestamp(t *testing.T) {
	list := List{{Cause: DeleteRange, Timestamp: 10}}
	for i := range uint64(3 * maxGaps) {
		list = list.Add(Gap{Cause: Ingest, Timestamp: 20 + i})
	}
	for _, g := range list.After(15) {
		require.Equal(t, Ingest, g.Cause)
	}
	require.Equal(t, DeleteRange, list.After(5)[0].Cause)
}

// Each run of gc adds a gap. These neither make the other gaps wider, nor reach a feed.
func TestCollectedGapsDisplaceNoOthers(t *testing.T) {
	ingests := List{
		{Start: []byte("a"), End: []byte("b"), Cause: Ingest, Timestamp: 5},
		{Start: []byte("y"), End: []byte("z"), Cause: Ingest, Timestamp: 6},
	}
	list := ingests
	for i := range byte(maxCollected + 4) {
		list = list.Add(Gap{Start: []byte{'c' + i}, End: []byte{'d' + i}, Cause: Collected, Timestamp: 10 + uint64(i)})
	}
	require.Equal(t, ingests, list.After(0))
	for i := range byte(maxCollected + 4) {
		require.GreaterOrEqual(t, list.LastDeletion([]byte{'c' + i}, 100), 10+uint64(i))
	}
	require.Len(t, list, len(ingests)+maxCollected)
	require.Zero(t, list.LastDeletion([]byte("a"), 100), "a bulk load deletes nothing")
	require.EqualValues(t, 100, list.Add(Gap{Cause: DeleteRange, Index: 3}).LastDeletion([]byte("a"), 100))
}

// However many keys gc removes around a prefix, each is remembered, and the prefix stays outside of the gaps.
func TestDeletionsAroundAPrefixDoNotCoverIt(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var list, all List
		for range rapid.IntRange(1, 10).Draw(t, "runs") {
			var run List
			for range rapid.IntRange(1, 50).Draw(t, "deletions") {
				key := rapid.StringMatching("(cart|session|user)/[0-9]{1,4}").Draw(t, "key")
				ts := rapid.Uint64Range(1, 100).Draw(t, "ts")
				run = append(run, Gap{Start: []byte(key), End: []byte(key + "\x00"), Cause: Collected, Timestamp: ts})
			}
			list, all = list.Add(run...), append(all, run...)
		}
		require.LessOrEqual(t, len(list), maxCollected)
		for _, g := range all {
			require.GreaterOrEqual(t, list.LastDeletion(g.Start, 0), g.Timestamp)
		}
		require.Zero(t, list.LastDeletion([]byte("sensor/1"), 0))
	})
}

func TestSnapshotOfAnEarlierRelease(t *testing.T) {
	known := List{{Start: []byte("c"), End: []byte("d"), Cause: DeleteRange, Timestamp: 10}}
	data, err := (&raft_serverpb.RaftSnapshotData{FileSize: 5}).Marshal()
	require.NoError(t, err)
	sent, err := OfSnapshot(data)
	require.NoError(t, err)
	require.Equal(t, List{known[0], {Start: []byte("a"), End: []byte("z"), Cause: Unrecorded, Index: 30}},
		known.Replace(sent, []byte("a"), []byte("z"), 30))
	require.Empty(t, known.Replace(nil, []byte("a"), []byte("z"), 30), "a store of this release has sent all gaps")
}

func TestSelection(t *testing.T) {
	list := List{{Start: []byte("c"), Index: 7}, {End: []byte("b"), Index: 9}}.Stamp(8, 50)
	require.Equal(t, List{{Start: []byte("c"), End: []byte("d"), Timestamp: 50}}, list.Within([]byte("b"), []byte("d")))
	require.Len(t, list.After(49), 2)
	require.Equal(t, list[1:], list.After(50))
	index, ok := list.Unstamped()
	require.True(t, ok)
	require.EqualValues(t, 9, index)
	require.Empty(t, list.Inherited().Stamp(0, 60).After(60))
}

// A store that does not know the field reads the rest of a snapshot's description.
func TestGapsInASnapshot(t *testing.T) {
	about := raft_serverpb.RaftSnapshotData{Region: &metapb.Region{Id: 3}, FileSize: 5}
	data, err := about.Marshal()
	require.NoError(t, err)
	none, err := OfSnapshot(List{}.AppendToSnapshot(data))
	require.NoError(t, err)
	require.Empty(t, none)
	list := List{{Start: []byte("a"), Cause: Ingest, Timestamp: 4}, {End: []byte("z"), Cause: Recovery, Index: 8}}
	data = list.AppendToSnapshot(data)
	got, err := OfSnapshot(data)
	require.NoError(t, err)
	require.Equal(t, list, got)
	var read raft_serverpb.RaftSnapshotData
	require.NoError(t, read.Unmarshal(data))
	require.Equal(t, about, read)
}

func FuzzOfSnapshot(f *testing.F) {
	f.Add(List{{Start: []byte("a"), Cause: Ingest, Timestamp: 4}}.AppendToSnapshot(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		if list, err := OfSnapshot(data); err == nil {
			again, err := Decode(list.Encode())
			require.NoError(t, err)
			require.Equal(t, list, again)
		}
	})
}
