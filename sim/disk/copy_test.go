package disk

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/sim/world"
)

// A copy may replace the only store that has the table of a committed ingest.
func TestACopyHasTheTablesThatWaitForAnIngest(t *testing.T) {
	w := world.New(1, world.NewTrace(nil))
	d := New(w, "original")
	table, err := d.State.NewTable(engine.Default)
	require.NoError(t, err)
	require.NoError(t, table.Put([]byte("k"), []byte("v")))
	require.NoError(t, table.Finish("name"))
	copied := d.Copy(w, "copy")
	require.NoError(t, d.State.RemoveTables([]string{"name"}))
	found, err := copied.State.Tables()
	require.NoError(t, err)
	require.Len(t, found, 1)
}
