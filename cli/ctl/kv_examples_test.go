//go:build e2e

package ctl

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// terminal is a user's shell in a directory of its own, beside a new cluster.
type terminal struct {
	t   *testing.T
	pd  string
	dir string
	env []string
}

func newTerminal(t *testing.T, files map[string]string) terminal {
	path := "PATH=" + filepath.Dir(process.Binary(t)) + ":" + os.Getenv("PATH")
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	term := terminal{t: t, pd: pd, dir: t.TempDir(), env: append(os.Environ(), path, endpointsVariable+"="+pd)}
	for name, text := range files { // order-free: each has its own file
		require.NoError(t, os.WriteFile(filepath.Join(term.dir, name), []byte(text), 0o600))
	}
	return term
}

func (term terminal) try(line string) (string, error) {
	cmd := exec.CommandContext(term.t.Context(), "bash", "-o", "pipefail", "-c", line)
	cmd.Dir, cmd.Env = term.dir, term.env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (term terminal) run(line string) string {
	out, err := term.try(line)
	require.NoError(term.t, err, "%s\n%s", line, out)
	return out
}

// TestExamplesOfKV runs the examples of `shoal ctl kv` and of its commands on an unused cluster, and follows
// the advice about keys. An example with a comment names a condition, and is left out.
func TestExamplesOfKV(t *testing.T) {
	term := newTerminal(t, map[string]string{
		"picture.png":  "\x89PNG\x00",
		"users.ndjson": `{"key":"user/1","value":"Ann"}`,
		"users.csv":    "id,name,email\n1,Ann,ann@example.org\n",
		// In the order of whole lines, "new york,…" comes before "new,…".
		"unsorted.csv": "key,value\nnew york,1\nnew,2\nnew-york,3\n",
		"quoted.csv":   "key,value\nparis,1\n\"paris, texas\",2\n",
	})
	group := kvCommand(&options{})
	commands := group.Commands()
	rank := func(cmd *cobra.Command) int { // put and export make what the others read
		return slices.Index([]string{"export", "put"}, cmd.Name())
	}
	slices.SortStableFunc(commands, func(a, b *cobra.Command) int { return rank(b) - rank(a) })
	var sorting string
	for _, cmd := range append([]*cobra.Command{group}, commands...) {
		term.run("shoal ctl kv put hello world --txn") // the examples of del remove it
		for line := range strings.Lines(cmd.Example) {
			if strings.Contains(line, " sort ") {
				sorting = line
			}
			if !strings.Contains(line, " # ") {
				term.run(line)
			}
		}
	}
	require.Equal(t, "2\n", term.run("shoal ctl kv get new"))
	out, err := term.try(strings.NewReplacer("unsorted.csv", "quoted.csv", "--ingest", "--ingest --dry-run").Replace(sorting))
	require.Error(t, err, "sort cannot read quotes")
	require.Contains(t, out, "--ingest needs rows sorted by their keys")

	for _, key := range []string{"a b", "a,b", "-a", "--limit", `it'\''s`} {
		term.run("shoal ctl kv put -- '" + key + "/next' found")
		out, err := term.try("shoal ctl kv get -- '" + key + "'")
		require.Error(t, err)
		require.Contains(t, term.run(strings.Split(out, "`")[1]), "found", key)
	}
}
