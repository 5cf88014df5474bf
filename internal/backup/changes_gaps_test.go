package backup

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/watch"
)

func TestGapsAreRecorded(t *testing.T) {
	c := &Changes{dir: filepath.Join(t.TempDir(), changesDir), first: 10, End: 10}
	first := watch.Gap{Range: watch.Range{Start: []byte("a"), End: []byte("b")}, After: 22, Cause: "a bulk load"}
	require.NoError(t, c.Append(watch.Batch{Resolved: 20}))
	require.NoError(t, c.Doubt())
	require.NoError(t, c.Append(watch.Batch{Gaps: []watch.Gap{{After: 25, Cause: "another"}, first}, Resolved: 30}))
	require.NoError(t, c.Close())

	c = &Changes{dir: c.dir, first: 10, names: []string{"00000000000000000010.changes"}}
	require.NoError(t, c.read(func(*cdcpb.ChangeDataEvent) error { return nil }))
	require.Nil(t, c.Gap(22))
	require.Equal(t, &first, c.Gap(23))
	require.Empty(t, c.Doubted(20))
	require.Contains(t, c.Doubted(21), "gaps may be missed")
	applied, err := c.Apply(t.Context(), nil, 30, nil)
	require.NoError(t, err)
	require.Zero(t, applied, "a gap is no change")
}

// `backup` prints its time in whole seconds.
func TestPrintedTimeOfABackupIsCovered(t *testing.T) {
	second := time.Unix(1_700_000_000, 0)
	first := oracle.GoTimeToTS(second.Add(700*time.Millisecond)) + 3
	c := &Changes{first: first, End: first}
	require.Equal(t, first, c.Moment(second))
	require.Error(t, c.Covers(c.Moment(second.Add(-time.Second))))
}
