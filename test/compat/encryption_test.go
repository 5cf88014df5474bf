//go:build e2e

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

// A cluster of the previous release is upgraded and encrypted, and at full size gets another
// master key and is decrypted again. Clients write meanwhile, and notice nothing.
func TestEncryptionOfAnUpgradedCluster(t *testing.T) {
	t.Parallel()
	const mark = "Zq7xMARK"
	settings := filepath.Join(t.TempDir(), "settings.toml")
	configure := func(method, master, previous string) {
		text := fmt.Sprintf("[security.encryption]\ndata-encryption-method = %q\n", method)
		for key, name := range map[string]string{"master-key": master, "previous-master-key": previous} {
			if name != "" {
				text += fmt.Sprintf("%s = { type = \"file\", path = %q }\n", key, testkeys.File(t, name))
			}
		}
		require.NoError(t, os.WriteFile(settings, []byte(text), 0o600))
	}
	configure("plaintext", "", "")
	c := setup{storeFlags: []string{"--config", settings}}.start(t, process.ReleaseBinary(t, previousRelease().Commit), t.TempDir())
	c.Scheduler.Args = append(c.Scheduler.Args, "--config", settings)
	client := c.client()
	require.NoError(t, client.Put(t.Context(), []byte(mark), append([]byte(mark), make([]byte, 8<<10)...)))
	l := startPuts(t, client)
	restartAll := func() {
		for _, p := range c.Processes() {
			p.Stop()
			p.Start()
			c.waitCaughtUp()
		}
		l.waitProgress()
	}
	marked := func() (names []string) {
		for i := range c.Stores {
			names = append(names, process.Marked(t, c.StoreDir(i), mark)...)
		}
		return names
	}
	today := process.Binary(t)
	for _, p := range c.Processes() {
		p.Bin = today
	}
	restartAll()
	require.NotEmpty(t, marked())

	configure("aes128-ctr", "a", "")
	restartAll()
	members := c.WaitEncrypted("aes128-ctr", "")
	require.Empty(t, marked())
	require.True(t, members[len(members)-1].Residue, "the scheduler's log is older")

	if size.Full() {
		configure("aes256-ctr", "b", "a")
		restartAll()
		c.WaitEncrypted("aes256-ctr", members[0].MasterKey)
		configure("plaintext", "b", "")
		restartAll()
		c.WaitEncrypted("plaintext", "")
		configure("plaintext", "", "")
		restartAll()
		require.NotEmpty(t, marked())
	}
	l.finish()
	got, err := client.Get(t.Context(), []byte(mark))
	require.NoError(t, err)
	require.Len(t, got, len(mark)+8<<10)
}
