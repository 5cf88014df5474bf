//go:build e2e

package ctl

import (
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/shoaltest"
)

// A shell opens a new client after each line that fails. The following lines share that client.
func TestCommandsCloseTheirConnections(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1)).PD())
	before := schedulerClients(t)
	require.Positive(t, before, "the store has one")

	ctl(t, "kv", "put", "a", "1", "--txn")
	require.Equal(t, before, schedulerClients(t), "after one command")

	script := strings.Repeat("kv get a --cf lock\nkv get a\nkv get a\n", 5)
	out, err := runWith(script, "shell", "--keep-going")
	require.EqualError(t, err, "5 of 15 commands failed")
	require.Equal(t, strings.Repeat("1\n", 10), out)
	require.Equal(t, before, schedulerClients(t), "after a shell")
}

// schedulerClients counts the open gRPC clients of the scheduler. Each has one goroutine for timestamps.
func schedulerClients(t *testing.T) int {
	var stacks strings.Builder
	require.NoError(t, pprof.Lookup("goroutine").WriteTo(&stacks, 2))
	return strings.Count(stacks.String(), "scheduler/client.(*Client).serveTimestamps(")
}
