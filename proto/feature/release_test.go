package feature

import (
	"testing"

	"github.com/coreos/go-semver/semver"
	"github.com/stretchr/testify/require"
)

func TestReleasesAreInOrder(t *testing.T) {
	all := Releases()
	for i, r := range all[:len(all)-1] {
		next := all[i+1]
		require.Regexp(t, "^[0-9a-f]{40}$", r.Commit, r.Name)
		require.True(t, semver.New(r.Name).LessThan(*semver.New(next.Name)), "%s before %s", r.Name, next.Name)
		require.LessOrEqual(t, r.Level, next.Level, r.Name)
	}
	require.Equal(t, Release{Name: Version, Level: Latest}, all[len(all)-1])
	require.Equal(t, Oldest, all[len(all)-2].Level, "the previous release has a rolling upgrade")
}
