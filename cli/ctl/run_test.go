package ctl

import (
	"bytes"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

// ctl runs a command that must succeed, and returns its output.
func ctl(t require.TestingT, args ...string) string {
	out, err := runWith("", args...)
	require.NoError(t, err, "%q", args)
	return out
}

// runWith runs a command with this standard input.
func runWith(in string, args ...string) (string, error) {
	cmd := treeFor(args)
	var out bytes.Buffer
	cmd.SetIn(strings.NewReader(in))
	cmd.SetOut(&out)
	cmd.SetErr(&bytes.Buffer{})
	cmd.SetArgs(args)
	cmd.SilenceUsage = true
	err := cmd.Execute()
	return out.String(), err
}

// treeFor registers completions only if the arguments ask for some. Cobra never frees a tree that has
// completions, and these tests run thousands of commands.
func treeFor(args []string) *cobra.Command {
	if slices.Contains(args, cobra.ShellCompRequestCmd) {
		return Command()
	}
	return treeWithShell()
}
