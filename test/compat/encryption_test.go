//go:build e2e

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

// A cluster of the last release without encryption is upgraded and encrypted, and at full size gets another
// master key and is decrypted again. Clients write meanwhile, and notice nothing.
func TestEncryptionOfAnUpgradedCluster(t *testing.T) {
	t.Parallel()
	var old string
	for _, r := range earlierReleases() {
		if r.Level == feature.Encryption.Level-1 {
			old = process.ReleaseBinary(t, r.Commit)
		}
	}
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
	c := setup{storeFlags: []string{"--config", settings}}.start(t, old, t.TempDir())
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
	c.Stores[0].Stop()
	c.Stores[0].Start()
	require.Error(t, c.Stores[0].Wait())
	require.Contains(t, c.Stores[0].Output(), "needs a finished upgrade")
	require.NoFileExists(t, filepath.Join(c.StoreDir(0), "KEYS"))
	c.wait("the upgrade is finished", func() bool { _, err := c.ctl(today, "upgrade", "finish"); return err == nil })
	restartAll()
	members := c.WaitEncrypted("aes128-ctr", "")
	require.Empty(t, marked())
	require.True(t, members[len(members)-1].Residue, "the scheduler's log is older")

	if size.Full() {
		configure("plaintext", "", "") // so that the earlier release refuses the data, and not the settings
		c.Stores[0].Stop()
		before := process.Hashes(t, c.StoreDir(0))
		c.Stores[0].Bin = old
		c.Stores[0].Start()
		require.Error(t, c.Stores[0].Wait())
		require.Equal(t, before, process.Hashes(t, c.StoreDir(0)))
		c.Stores[0].Bin = today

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
