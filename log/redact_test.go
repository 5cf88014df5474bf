package log

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

// logged returns the line that a logger writes about an error.
func logged(t *testing.T, c Config, r Redaction, text string) string {
	t.Helper()
	var out bytes.Buffer
	l, err := newLogger(c, r.over(&out), new(Recent), nil)
	require.NoError(t, err)
	l.Info("it failed", zap.Uint64("region", 3132), zap.Error(errors.New(text)))
	require.NoError(t, l.Sync())
	return out.String()
}

func TestUsersDataIsHidden(t *testing.T) {
	for text, want := range map[string]string{
		"rule pd/replicas-user1-user5 is gone":                         "rule pd/replicas-? is gone",
		"key 6B is not in region 31 [61, 7A)":                          "key ? is not in region 31 [?)",
		"region 31 [, 3132) cannot be split at 3132: split keys":       "region 31 [?) cannot be split at ?: split keys",
		`region 31 begins at the raw key "it's \"a\\x00\" key", which`: `region 31 begins at the raw key \"?\", which`,
		`start_key:"abc" end_key:"" region_epoch:<version:31 >`:        `start_key:\"?\" end_key:\"?\" region_epoch:<version:31 >`,
		"malformed lock record 4C31… (31 bytes): it is cut off":        "malformed lock record ?… (31 bytes): it is cut off",
	} {
		for _, format := range []string{"text", "json"} {
			c := Default()
			c.Format = format
			require.NotContains(t, logged(t, c, ShowData, text), "?")
			hidden := logged(t, c, HideData, text)
			require.Contains(t, hidden, want, format)
			require.Contains(t, hidden, "3132", "ids stay")
			require.Contains(t, logged(t, c, MarkData, text), "‹")
		}
	}
}

// Every message that shows keys or values does so in a way in which the log can hide them.
func TestEveryFormatIsHidden(t *testing.T) {
	verb := regexp.MustCompile(`%[-+# 0-9.*]*[a-zA-Z]`)
	found, shown := 0, []string{}
	for _, dir := range []string{"../kv", "../raft", "../scheduler", "../proto"} {
		require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() && d.Name() == "sim" {
				return fs.SkipDir
			}
			if filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			require.NoError(t, err)
			ast.Inspect(file, func(n ast.Node) bool {
				literal, ok := n.(*ast.BasicLit)
				if !ok || literal.Kind != token.STRING {
					return true
				}
				format, err := strconv.Unquote(literal.Value)
				require.NoError(t, err)
				if strings.HasPrefix(format, "block header") || !strings.Contains(strings.ToLower(format), "%x") {
					return true // a header contains no users' data
				}
				found++
				text := verb.ReplaceAllStringFunc(format, func(v string) string {
					if strings.EqualFold(v, "%x") {
						return "3132" // the digits of the key "12" could be a number, too
					}
					return "word"
				})
				if strings.Contains(string(redactor{}.redact([]byte(text))), "3132") {
					shown = append(shown, path+": "+format)
				}
				return true
			})
			return nil
		}))
	}
	require.Empty(t, shown, "messages that need other words, or a pattern in userData")
	require.Greater(t, found, 30)
}

func TestRedactionInTOML(t *testing.T) {
	for text, want := range map[string]Redaction{
		`true`: HideData, `false`: ShowData, `"on"`: HideData, `"off"`: ShowData, `"marker"`: MarkData,
	} {
		var c struct{ R Redaction }
		_, err := toml.Decode("R = "+text, &c)
		require.NoError(t, err)
		require.Equal(t, want, c.R)
	}
	var c struct{ R Redaction }
	_, err := toml.Decode(`R = "some"`, &c)
	require.ErrorContains(t, err, "redact-info-log is some; it must be off, on or marker")
}
