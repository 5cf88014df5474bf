package version

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCommitOfABuild(t *testing.T) {
	const hash, at = "0123456789abcdef0123456789abcdef01234567", "2026-01-02 03:04:05"
	clone := []debug.BuildSetting{{Key: "vcs.revision", Value: hash}, {Key: "vcs.time", Value: "2026-01-02T03:04:05Z"}}
	for _, c := range []struct {
		version    string
		settings   []debug.BuildSetting
		commit, at string
	}{
		{"v0.0.0-20260102030405-0123456789ab+dirty", clone, hash, at},
		{"v0.0.0-20260102030405-0123456789ab", nil, hash[:12], at},
		{"v0.4.1-0.20260102030405-0123456789ab", nil, hash[:12], at},
		{"v0.4.0", nil, "v0.4.0", ""},
		{"(devel)", nil, "", ""},
		{"", nil, "", ""},
	} {
		commit, at := commitOf(&debug.BuildInfo{Main: debug.Module{Version: c.version}, Settings: c.settings})
		require.Equal(t, []string{c.commit, c.at}, []string{commit, at}, c.version)
	}
}
