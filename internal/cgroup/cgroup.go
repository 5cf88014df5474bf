// Package cgroup (internal) reads the limits that Linux's control groups set for this process. Its functions
// take the root of the file system.
package cgroup

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// Dirs returns the directories that may limit this process for a controller: those of its groups in both
// versions, and their parents. Some may not exist, because a container can see the host's path, but only its
// own group, as the root.
func Dirs(root fs.FS, controller string) (dirs []string) {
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
		for group := path.Clean("/" + fields[2]); group != "/"; group = path.Dir(group) {
			dirs = append(dirs, path.Join(mount, group))
		}
		dirs = append(dirs, mount)
	}
	return dirs
}

// CPUQuota returns the number of cores to which this process is capped, or 0 if it has no cap. Unlike
// GOMAXPROCS, it is not rounded up.
func CPUQuota(root fs.FS) (cores float64) {
	for _, dir := range Dirs(root, "cpu") {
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
