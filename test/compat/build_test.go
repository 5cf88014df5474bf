//go:build e2e

package compat

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
)

// earlierReleases returns the releases before this tree, the oldest first.
func earlierReleases() []feature.Release {
	all := feature.Releases()
	return all[:len(all)-1]
}

// previousRelease returns the latest release before this tree.
func previousRelease() feature.Release {
	all := earlierReleases()
	return all[len(all)-1]
}

// requireRelease fails unless an earlier release has this name.
func requireRelease(t *testing.T, name string) {
	named := func(r feature.Release) bool { return r.Name == name }
	require.True(t, slices.ContainsFunc(earlierReleases(), named), "feature.Releases has no commit for %q", name)
}
