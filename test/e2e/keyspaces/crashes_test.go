//go:build e2e

package keyspaces

import (
	"cmp"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// leadingScheduler returns the process that leads the schedulers.
func leadingScheduler(t *testing.T, c *process.Cluster) (leads *process.Process) {
	require.Eventually(t, func() bool {
		var leader struct{ Name string }
		if !c.Ask("/pd/api/v1/leader", &leader) {
			return false
		}
		for i, s := range c.Schedulers {
			if leader.Name == fmt.Sprintf("scheduler-%d", i+1) {
				leads = s
			}
		}
		return leads != nil
	}, testTimeout, 100*time.Millisecond)
	return leads
}

// A store is down when the change begins, and then the leading scheduler is killed. The next one continues
// the change, for which the command waits. Afterwards the cluster keeps its keyspaces, whoever dies.
// Package scheduler/machine tests a crash after each step.
func inPlaceWithCrashes(t *testing.T, bin string) {
	c := process.StartGroup(t, bin, 3, 3, quickHeartbeats(t)...)
	set(t, txnClient(t, c), "a", "1")
	run := transfer(t, c)
	waitForTransfers(t, c)
	data := func() (d api.Data) {
		require.Eventually(t, func() bool { return c.Ask(api.OwnPrefix+"/data", &d) }, testTimeout, 100*time.Millisecond)
		return d
	}

	c.Stores[0].Kill()
	command := c.Command("ctl", "data", "keyspaces")
	output, err := command.StdoutPipe()
	require.NoError(t, err)
	command.Stderr = command.Stdout
	require.NoError(t, command.Start())
	// The command prints what it waits for once it has its first answer. Only then does it survive a new
	// election.
	_, err = output.Read(make([]byte, 1))
	require.NoError(t, err)
	require.Equal(t, registration.KeyspaceData, data().Becomes)
	first := leadingScheduler(t, c)
	first.Kill()
	require.Equal(t, registration.TxnData, data().Kind)
	c.Stores[0].Start()
	rest, err := io.ReadAll(output)
	require.NoError(t, cmp.Or(err, command.Wait()), "%s", rest)
	require.Contains(t, string(rest), "the cluster has keyspaces, which hold raw keys and transactions\n")
	require.Contains(t, c.Run("ctl", "data", "keyspaces"), "the cluster has keyspaces")

	first.Start()
	leadingScheduler(t, c).Kill()
	c.Stores[1].Kill()
	c.Stores[1].Start()
	require.Equal(t, api.Data{Kind: registration.KeyspaceData}, data())
	require.Equal(t, "1", get(t, txnClient(t, c), "a"))
	waitForTransfers(t, c)
	run.check(t)
}
