package ctl

import (
	"bytes"
	"strings"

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
	cmd := Command()
	var out bytes.Buffer
	cmd.SetIn(strings.NewReader(in))
	cmd.SetOut(&out)
	cmd.SetErr(&bytes.Buffer{})
	cmd.SetArgs(args)
	cmd.SilenceUsage = true
	err := cmd.Execute()
	return out.String(), err
}
