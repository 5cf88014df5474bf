// Package cgroup (internal) reads the limits that Linux's control groups set for this process. Its functions
// take the root of the file system. Go's runtime reads only the quota of CPU, and rounds it up to two cores.
package cgroup

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// dirs returns the directories that may limit this process for a controller: those of its groups in both
// versions, and their parents. Some may not exist, because a container can see the host's path, but only its
// own group, as the root.
func dirs(root fs.FS, controller string) (all []string) {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // without control groups there is no such file
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		mount := "sys/fs/cgroup"
		switch {
		case len(fields) != 3:
			continue
		case slices.Contains(strings.Split(fields[1], ","), controller):
			mount = path.Join(mount, controller)
		case fields[1] != "": // version 2 names no controllers
			continue
		}
		group := path.Clean("/" + fields[2])
		if inside, ok := strings.CutPrefix(group, mountedGroup(root, mount)+"/"); ok {
			group = "/" + inside
		}
		for ; group != "/"; group = path.Dir(group) {
			all = append(all, path.Join(mount, group))
		}
		all = append(all, mount)
	}
	return all
}

// mountedGroup returns the group that appears as the root of a mount. In a container with version 1, that is
// the container's own group, while the paths of groups remain those of the host.
func mountedGroup(root fs.FS, mount string) string {
	mounts, _ := fs.ReadFile(root, "proc/self/mountinfo")
	for line := range strings.Lines(string(mounts)) {
		// The mount of a controller may also have others, as in /sys/fs/cgroup/cpu,cpuacct.
		if fields := strings.Fields(line); len(fields) > 4 && strings.Split(fields[4], ",")[0] == "/"+mount {
			return fields[3]
		}
	}
	return "/"
}

// Memory returns the bytes that this process can use: the least of the machine's memory and the limits of its
// groups. It returns 0 if the system has none of these files.
func Memory(root fs.FS) (least uint64) {
	consider := func(file, label string, unit uint64) {
		text, _ := fs.ReadFile(root, file)
		_, value, _ := strings.Cut("\n"+string(text), "\n"+label)
		var n uint64
		if _, err := fmt.Sscan(value, &n); err == nil && n > 0 && (least == 0 || n*unit < least) {
			least = n * unit
		}
	}
	consider("proc/meminfo", "MemTotal:", 1024)
	for _, dir := range dirs(root, "memory") {
		consider(path.Join(dir, "memory.max"), "", 1)
		consider(path.Join(dir, "memory.high"), "", 1) // above it, the kernel stalls the process
		// These belong to version 1. The second also covers the groups that a container cannot see.
		consider(path.Join(dir, "memory.limit_in_bytes"), "", 1)
		consider(path.Join(dir, "memory.stat"), "hierarchical_memory_limit ", 1)
	}
	return least
}

// CPUQuota returns the number of cores to which this process is capped, or 0 if it has no cap. Unlike
// GOMAXPROCS, it is not rounded up.
func CPUQuota(root fs.FS) (cores float64) {
	for _, dir := range dirs(root, "cpu") {
		var numbers []byte
		for _, file := range []string{"cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"} {
			text, _ := fs.ReadFile(root, path.Join(dir, file)) // version 2 has the first file, version 1 the others
			numbers = append(numbers, text...)
		}
		var quota, period int64
		if _, err := fmt.Sscan(string(numbers), &quota, &period); err != nil || quota <= 0 || period <= 0 {
			continue
		}
		if share := float64(quota) / float64(period); cores == 0 || share < cores {
			cores = share
		}
	}
	return cores
}
