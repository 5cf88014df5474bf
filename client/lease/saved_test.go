package lease

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

func TestALaterWriteOutdatesASavedBinding(t *testing.T) {
	const stamp, prompt = 100, 101
	late, key, value := stamp+timestamp.Span(time.Hour), []byte("k"), []byte("v")
	txn := Begin(nil, stamp)
	txn.bind(Put{Key: key, Value: value, Deadline: 7})
	for name, tc := range map[string]struct {
		binding   uint64
		writes    []uint64
		permanent bool
	}{
		"of the backup":                 {0, nil, false},
		"of the backup, and put again":  {0, []uint64{prompt}, true},
		"of the log":                    {prompt, []uint64{prompt - 1, prompt}, false},
		"of the log, and put again":     {prompt, []uint64{prompt, prompt + 1}, true},
		"slow commit, and put again":    {late, []uint64{late, late + 1}, true},
		"restored earlier than its key": {late, []uint64{late + 1}, false},
	} {
		saved := make(Saved)
		for _, row := range txn.rows() {
			row.Version = tc.binding
			saved.Add(row, nil)
		}
		for _, version := range tc.writes {
			saved.NoteWrite(key, version)
		}
		_, deadline := saved.Expiry(key, value)
		require.Equal(t, tc.permanent, deadline == 0, name)
		require.Equal(t, tc.permanent, len(saved.Deletions()) == 1, name)
	}
}
