//go:build e2e

package compat

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// Neither a store nor a scheduler starts beside the last release below feature.Oldest, which then continues
// with the same data. Once all its processes are stopped, this build takes the cluster over.
func TestNoStartBesideAnOldRelease(t *testing.T) {
	size.OnlyFull(t) // it builds one more release
	t.Parallel()
	var last feature.Release
	for _, r := range earlierReleases() {
		if r.Level < feature.Oldest {
			last = r
		}
	}
	old, today := process.ReleaseBinary(t, last.Commit), process.Binary(t)
	c := start(t, old, t.TempDir())
	c.txn().write(map[string][]byte{"a": {1}})
	want := c.export()
	for _, p := range []*process.Process{c.Stores[0], c.Scheduler} {
		p.Stop()
		p.Bin = today
		p.Start()
		require.Error(t, p.Wait())
		require.Contains(t, p.Output(), feature.UpgradeAdvice)
		p.Bin = old
		p.Start()
		c.waitCaughtUp()
	}

	c.kill()
	for _, p := range c.Processes() {
		p.Bin = today
		p.Start()
	}
	c.waitCaughtUp()
	require.Equal(t, want, c.export())
}
