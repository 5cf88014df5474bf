package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/watch"
)

func TestGapsAreRecorded(t *testing.T) {
	l := newLog(t)
	first := watch.Gap{Range: watch.Range{Start: []byte("a"), End: []byte("b")}, After: 22, Cause: "a bulk load"}
	l.chunk("a", 10, 1, 20)
	l.chunk("a", 10, 2, 30, gapRow(&watch.Gap{After: 20, Cause: gap.Unrecorded.String()}), gapRow(&first))
	l.chunk("b", 15, 1, 40, gapRow(&watch.Gap{After: 15, Cause: "a later one"}))
	c := l.open()
	require.Nil(t, c.Gap(22, Selection{}), "the first run has seen all up to there")
	require.Equal(t, &first, c.Gap(23, Selection{}))
	require.Nil(t, c.Gap(30, Selection{Prefix: []byte("b")}))
	require.EqualValues(t, 30, c.Gap(31, Selection{Prefix: []byte("b")}).After)
	require.Empty(t, c.Doubted(20))
	require.Contains(t, c.Doubted(21), "gaps may be missed")
	require.Empty(t, l.replay(c, 40), "a gap is no change")
}
