package promise

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// complaints records the failures of a test.
type complaints struct {
	testing.TB
	failed bool
}

func (c *complaints) Helper()               {}
func (c *complaints) Errorf(string, ...any) { c.failed = true }

func inRepository(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.CopyFS(".", fstest.MapFS{
		"README.md":                {Data: []byte("Run `shoal run --fast`.\n")},
		"docs/use/errors.md":       {Data: []byte("`--slow` and `--old` wait.\n")},
		"docs/internals/client.md": {Data: []byte("`--secret`\n")},
		"CHANGELOG.md": {Data: []byte("# Changelog\n\n## 2\n\n**Removed**\n\n- `run --old`: omit it.\n\n" +
			"**Fixed**\n\n- `--slow` waits.\n\n## 1\n\n**Removed**\n\n- `--fast`\n")},
	}))
}

func TestOnlyWhatTheUserDocsShowIsPromised(t *testing.T) {
	inRepository(t)
	*writing = true
	t.Cleanup(func() { *writing = false })
	Command.Keep(t, "list", []string{"shoal run --slow bool", "shoal run --secret bool", "shoal run --fast bool", "shoal walk"})
	require.Equal(t, []string{"shoal run --fast bool", "shoal run --slow bool"}, Entries(t, "list"))

	c := complaints{TB: t}
	Command.Keep(&c, "list", []string{"shoal run --fast bool"})
	require.True(t, c.failed)
	require.Len(t, Entries(t, "list"), 2, "a broken promise stays in the list")
}

func TestOnlyTheNewestRemovalsExcuseABreak(t *testing.T) {
	inRepository(t)
	promised := []string{"shoal run --fast bool", "shoal run --old bool", "shoal run --slow bool"}
	require.Equal(t, []string{promised[0], promised[2]}, Command.Missing(t, promised, nil))
}

func TestARemovedCommandExcusesOnlyItsOwnEntries(t *testing.T) {
	changelog := []byte("# Changelog\n\n## 2\n\n**Removed**\n\n- `shoal ctl old`: use `shoal ctl new`.\n")
	kept := []string{"shoal ctl new show", "shoal ctl older show"}
	require.Equal(t, kept, Command.Unlisted(changelog, append([]string{"shoal ctl old show --help bool"}, kept...)))
	require.Empty(t, Field.Unlisted(changelog, []string{"ctl old show: [].name string"}))
}

func TestOnlyAListedBreakOfAGoPackageIsAccepted(t *testing.T) {
	changelog := "# Changelog\n\n## 2\n\n**New**\n\n- `Open`\n\n**Removed**\n\n- `spool.Options.Age` and\n" +
		"  `DB.GetMany`: use Scan.\n\n**Fixed**\n\n- `Put`\n\n## 1\n\n**Removed**\n\n- `Close`\n"
	for line, accepted := range map[string]bool{
		"example.org/spool: Options.Age: removed":                       true,
		"example.org/db: (*DB).GetMany: changed from func() to func(T)": true,
		"example.org/db: (*DB).GetMany, method set of *Tx: removed":     true,
		"example.org/spool: Options.Size: changed from Age to int":      false,
		"example.org/db: (*DB).Get: removed":                            false,
		"example.org/db: (*Tx).Get, method set of *DB: removed":         false,
		"example.org/db: (*DB).Scan: removed":                           false,
		"example.org/db: Open: removed":                                 false,
		"example.org/db: (*DB).Put: removed":                            false,
		"example.org/db: (*DB).Close: removed":                          false,
		"a line of another form about Age":                              false,
	} {
		require.Equal(t, accepted, len(Break.Unlisted([]byte(changelog), []string{line})) == 0, line)
	}
}

func TestNamesOfEntries(t *testing.T) {
	for _, c := range []struct {
		kind        Kind
		entry, name string
	}{
		{Command, "shoal ctl store can-stop", "can-stop"},
		{Command, "shoal ctl scheduler = shoal ctl balancer", "scheduler"},
		{Command, "shoal bench compare --kv.config string", "--kv.config"},
		{Command, "shoal spool status -o = --output", "--output"},
		{Setting, "store [raftstore.queues] transport-size: size", "transport-size"},
		{Field, "ctl placement show: [].location_labels[] string", "location_labels"},
		{Metric, "scheduler shoal_access_refused_total{outcome}", "shoal_access_refused_total"},
		{Route, "scheduler GET /shoal/api/v1/explain/region/{id}", "region"},
		{Identifier, "method kv/engine.Table.Finish(string) error", "Finish"},
		{Identifier, "method (*raft.RawNode).Propose([]byte) error", "Propose"},
		{Identifier, "field spool.Options.Age time.Duration", "Age"},
		{Identifier, "python shoal.DB.put(ttl=)", "ttl"},
	} {
		require.Equal(t, c.name, c.kind.nameOf(c.entry), c.entry)
	}
}
