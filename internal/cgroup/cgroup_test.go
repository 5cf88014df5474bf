package cgroup

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func machine(groups string, files map[string]string) fstest.MapFS {
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(groups)}}
	for name, text := range files {
		root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return root
}

func TestCPUQuota(t *testing.T) {
	type files = map[string]string
	for name, c := range map[string]struct {
		groups string
		files  files
		cores  float64
	}{
		"no groups":           {"", nil, 0},
		"no cap":              {"0::/a\n", files{"a/cpu.max": "max 100000"}, 0},
		"a stricter parent":   {"0::/a/b\n", files{"a/b/cpu.max": "400 100", "a/cpu.max": "250 100"}, 2.5},
		"a container":         {"0::/of/the/host\n", files{"cpu.max": "50000 100000"}, 0.5},
		"version 1":           {"1:cpu,x:/a\n", files{"cpu/a/cpu.cfs_quota_us": "16", "cpu/a/cpu.cfs_period_us": "100"}, 0.16},
		"no cap in version 1": {"1:cpu:/\n", files{"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100"}, 0},
		"another controller":  {"1:cpuset:/a\n", files{"a/cpu.max": "1 100"}, 0},
	} {
		require.InDelta(t, c.cores, CPUQuota(machine(c.groups, c.files)), 1e-9, name)
	}
}

func FuzzCPUQuota(f *testing.F) {
	f.Add("0::/a\n", "1600 10000")
	f.Fuzz(func(t *testing.T, groups, limit string) {
		require.GreaterOrEqual(t, CPUQuota(machine(groups, map[string]string{"a/cpu.max": limit})), 0.0)
	})
}
