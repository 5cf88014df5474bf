package log

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

func shown(r *Recent) string {
	w := httptest.NewRecorder()
	r.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	return w.Body.String()
}

// Recent contains the latest lines, also those of the previous process, and never shows users' data, whatever
// the redaction is.
func TestRecentLines(t *testing.T) {
	for _, kind := range []Redaction{ShowData, MarkData, HideData} {
		c := Default()
		c.File.Filename = filepath.Join(t.TempDir(), "store.log")
		for _, life := range []string{"first", "second"} {
			l, err := NewRedacted(c, kind)
			require.NoError(t, err)
			l.Info("this is the "+life+" life", zap.String("range", "[6162, 6163)"),
				zap.String("error", `the key "a\"b›c" is locked`))
			if life == "second" {
				text := shown(l.Recent)
				require.Contains(t, text, "this is the first life")
				require.Contains(t, text, "this is the second life")
				require.Equal(t, 2, strings.Count(text, "\n"))
				require.NotRegexp(t, "6162|6163", text)
				require.NotContains(t, text, "b›c")
			}
			require.NoError(t, l.Close())
		}
	}
}

// A line that is too long, or that a crash has cut off, can end in the middle of a key.
func TestRecentHidesKeysWithoutAnEnd(t *testing.T) {
	long := strings.Repeat("secret", longestRecent/6)
	for _, line := range []string{
		`the key \"` + long + `\" is locked`, "range [" + strings.Repeat("5EC4E7", longestRecent/6) + ", 62)",
	} {
		var r Recent
		_, err := r.Write([]byte(line + "\n"))
		require.NoError(t, err)
		require.NotRegexp(t, "secret|5EC4E7", shown(&r))
		for _, text := range []string{"first\n" + line[:1000], strings.Repeat(line, 50)} {
			file := filepath.Join(t.TempDir(), "store.log")
			require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
			r = Recent{}
			r.continueFrom(file)
			require.NotRegexp(t, "secret|5EC4E7", shown(&r))
		}
	}
}

func TestRecentIsBounded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "store.log")
	require.NoError(t, os.WriteFile(file, []byte(strings.Repeat("an old line\n", recentLimit/10)), 0o600))
	var r Recent
	r.continueFrom(file)
	require.True(t, strings.HasPrefix(shown(&r), "an old line\nan old line\n"))
	_, err := r.Write([]byte(strings.Repeat("x", recentLimit) + "\n"))
	require.NoError(t, err)
	require.Contains(t, shown(&r), "old", "one long line does not displace the others")
	for i := range recentLimit / 10 {
		_, err := fmt.Fprintf(&r, "line %06d\n", i)
		require.NoError(t, err)
		require.LessOrEqual(t, len(r.text), recentLimit)
	}
	text := shown(&r)
	require.Greater(t, len(text), recentLimit/2-100)
	require.Regexp(t, `^line \d{6}\n`, text)
	require.True(t, strings.HasSuffix(text, fmt.Sprintf("\nline %06d\n", recentLimit/10-1)))
}
