package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/ctl/shell"
)

// shoalCommand matches a command in Markdown: between backquotes, or on a line of a block.
var shoalCommand = regexp.MustCompile("(?m)(?:`|^|\\| )(shoal [a-z][^`|\n]*)")

// TestPagesHaveRealCommands parses the commands on pages that nothing executes.
func TestPagesHaveRealCommands(t *testing.T) {
	for _, page := range []string{"coming-from", "from-etcd", "bulk-loads", "spool", "keyspaces", "http"} {
		text, err := os.ReadFile("../../docs/use/" + page + ".md")
		require.NoError(t, err)
		found := shoalCommand.FindAllStringSubmatch(string(text), -1)
		require.NotEmpty(t, found)
		for _, line := range found {
			words, err := shell.Split(strings.TrimPrefix(strings.Join(strings.Fields(line[1]), " "), "shoal "))
			require.NoError(t, err, line[1])
			root := command()
			cmd, rest, err := root.Find(words)
			require.NoError(t, err, line[1])
			require.NoError(t, cmd.ParseFlags(rest), line[1])
			if len(rest) > 0 { // otherwise the page only names the command
				require.NoError(t, cmd.ValidateArgs(cmd.Flags().Args()), line[1])
			}
		}
	}
}
