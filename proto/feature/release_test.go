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
}

func TestReleaseOf(t *testing.T) {
	for _, c := range []struct {
		reported string
		level    uint32
		want     string
	}{
		{"", 0, "0.1.0"},
		{"", 3, "0.2.0"},
		{"", 6, "0.3.0"},
		{"0.1.0", 0, "0.1.0"},
		{"0.1.0", 6, "0.3.0"},
		{"", 5, ""},
		{"0.4.0", 6, "0.4.0"},
		{"7.0.0", 99, "7.0.0"},
	} {
		require.Equal(t, c.want, ReleaseOf(c.reported, c.level), "%+v", c)
	}
}
