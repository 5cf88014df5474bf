package backup

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/testkit/recordtest"
	"github.com/shoal-kv/shoal/watch"
)

// followed returns changes after timestamp 10 in one open file, with a record for each value, which ends at
// 20, 30 and so on. It also returns the offsets behind the records.
func followed(t *testing.T, values ...[]byte) (c *Changes, ends []int) {
	c = &Changes{dir: filepath.Join(t.TempDir(), changesDir), first: 10, End: 10}
	c.names = []string{fmt.Sprintf("%020d%s", 10, changesSuffix)}
	for _, value := range values {
		change := changed("key", c.End+5)
		change.Value = value
		require.NoError(t, c.Append(watch.Batch{Changes: []watch.Change{change}, Resolved: c.End + 10}))
		info, err := c.file.Stat()
		require.NoError(t, err)
		ends = append(ends, int(info.Size()))
	}
	return c, ends
}

func TestChangesFollowTheRuleOfRecords(t *testing.T) {
	c, ends := followed(t, []byte("a"), make([]byte, 500), bytes.Repeat([]byte("value"), 30), []byte("b"))
	content, err := os.ReadFile(c.file.Name())
	require.NoError(t, err)
	require.NoError(t, c.Close())
	recordtest.Check(t, recordtest.File{Content: content, Ends: ends, Open: func(content []byte) (o recordtest.Outcome) {
		c := &Changes{End: 10}
		require.NoError(t, c.readRecords("", bytes.NewReader(content), int64(len(content)), func(e *cdcpb.ChangeDataEvent) error {
			o.Read = append(o.Read, int(e.ResolvedTs.Ts/10-2))
			return nil
		}))
		o.Damage, o.Cut = c.Damage() != nil, c.Torn() != ""
		return o
	}})
}

// Damage is found in each record with changes of a closed file. The moments before it can be restored, and a
// later file that repeats the changes ends it.
func TestDamagedChangesAreFetchedAgain(t *testing.T) {
	random := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	for bad := 1; bad < 3; bad++ {
		c, ends := followed(t, []byte("a"), random, random)
		path := c.file.Name()
		require.NoError(t, c.Close())
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		content[ends[bad-1]+2] ^= 1 // the length
		require.NoError(t, os.WriteFile(path, content, 0o600))
		read := func() { require.NoError(t, c.read(func(*cdcpb.ChangeDataEvent) error { return nil })) }

		read()
		end := uint64(10 + 10*bad)
		require.Equal(t, end, c.End)
		require.ErrorContains(t, c.Damage(), fmt.Sprintf("%s is damaged at byte %d", path, ends[bad-1]))
		require.NoError(t, c.Covers(end))
		require.ErrorContains(t, c.Covers(end+1), fmt.Sprintf("--until %d", end))

		c.file, c.names = nil, append(c.names, fmt.Sprintf("%020d%s", end, changesSuffix))
		require.NoError(t, c.Append(watch.Batch{Resolved: 39}))
		read()
		require.Error(t, c.Damage())
		require.NoError(t, c.Append(watch.Batch{Resolved: 40}))
		require.NoError(t, c.Close())
		read()
		require.NoError(t, c.Damage())
		require.EqualValues(t, 40, c.End)
	}
}
