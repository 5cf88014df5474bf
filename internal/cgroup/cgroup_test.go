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

func FuzzLimits(f *testing.F) {
	f.Add("0::/a\n", "1600 10000")
	f.Fuzz(func(t *testing.T, groups, limit string) {
		root := machine(groups, map[string]string{"a/cpu.max": limit, "a/memory.max": limit})
		root["proc/self/mountinfo"] = &fstest.MapFile{Data: []byte(limit)}
		root["proc/meminfo"] = &fstest.MapFile{Data: []byte("MemTotal: 1 kB")}
		require.GreaterOrEqual(t, CPUQuota(root), 0.0)
		require.InDelta(t, 512.5, Memory(root), 511.5)
	})
}

func TestMemory(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	machine := file("MemTotal:       2097152 kB\nMemFree:  1 kB\n")
	for name, tc := range map[string]struct {
		files fstest.MapFS
		want  uint64
	}{
		"another system": {fstest.MapFS{}, 0},
		"a machine":      {fstest.MapFS{"proc/meminfo": machine}, 2 * gib},
		"no limit, version 2": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("0::/user.slice\n"),
			"sys/fs/cgroup/user.slice/memory.max": file("max\n"),
		}, 2 * gib},
		"version 2, the parent has less": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("0::/a/b\n"),
			"sys/fs/cgroup/a/b/memory.max": file("1073741824\n"), "sys/fs/cgroup/a/memory.max": file("536870912\n"),
		}, 512 * mib},
		"version 1, a container": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("5:cpu,cpuacct:/docker/1\n4:hugetlb,memory:/docker/1\n0::/\n"),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": file("268435456\n"),
		}, 256 * mib},
		"version 1, no limit": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("4:memory:/\n"),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": file("9223372036854771712\n"),
		}, 2 * gib},
		"version 2, memory.high": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("0::/a\n"),
			"sys/fs/cgroup/a/memory.max": file("max\n"), "sys/fs/cgroup/a/memory.high": file("1073741824\n"),
		}, gib},
		"version 1, a group around the container": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("4:memory:/tasks/one\n"),
			"sys/fs/cgroup/memory/memory.stat": file("cache 0\nhierarchical_memory_limit 1073741824\n"),
		}, gib},
		"version 1, a service in a container": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("4:memory:/tasks/one/store\n"),
			"proc/self/mountinfo":                              file("31 20 0:27 /tasks/one /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n"),
			"sys/fs/cgroup/memory/store/memory.limit_in_bytes": file("1073741824\n"),
		}, gib},
		"a group above the visible ones": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("0::/../x\nnonsense\n"),
			"sys/fs/cgroup/x/memory.max": file("1048576\n"),
		}, mib},
	} {
		require.Equal(t, tc.want, Memory(tc.files), name)
	}
}
