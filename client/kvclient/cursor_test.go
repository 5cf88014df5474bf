package kvclient

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzParseCursor(f *testing.F) {
	f.Add(Cursor{Name: "mailer", Session: 1 << 63, Timestamp: 9, First: 5, Newest: 7, Reported: 2}.String())
	f.Add(Cursor{Name: "a/b", Timestamp: 9}.String())
	f.Add(Cursor{Name: "early", Timestamp: 3, Newest: 7}.String())
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCursor(text)
		if err != nil {
			return
		}
		require.NotContains(t, c.Name, "/")
		require.LessOrEqual(t, c.Newest, c.Timestamp)
		again, err := ParseCursor(c.String())
		require.NoError(t, err)
		require.Equal(t, c, again)
	})
}
