package pebbledb

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// The marker decides whether an earlier release can open the directory. Release 0.1.0 wrote 24: see the
// rule at diskFormat before you change it.
func TestFormatIsWhatTheFirstReleaseReads(t *testing.T) {
	fs := vfs.NewMem()
	db, err := Open(Options{Dir: "/db", FS: fs})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	files, err := fs.List("/db")
	require.NoError(t, err)
	var markers []string
	for _, name := range files {
		if strings.HasPrefix(name, "marker.format-version.") {
			markers = append(markers, name[strings.LastIndex(name, ".")+1:])
		}
	}
	require.Equal(t, []string{"024"}, markers)
}
