package config

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/shoal-kv/shoal/internal/cgroup"
)

// LimitMemory sets memory-usage-limit to the store's share of the memory that this process may use, if the
// key is 0 or GOMEMLIMIT is set. stores is the number of stores in this process or, if each has a process, 1.
func (c *Config) LimitMemory(stores int) {
	total := Size(debug.SetMemoryLimit(-1))
	if total == math.MaxInt64 {
		if c.MemoryUsageLimit > 0 {
			return
		}
		total = MachineShare()
	}
	if total == 0 {
		return
	}
	least, _ := c.leastMemory()
	c.MemoryUsageLimit = max(total/Size(stores)/MiB*MiB, least)
}

// MachineShare returns three quarters of the memory of the machine, or of the container if that has less. The
// rest is for the page cache and for other processes. It returns 0 if the memory's size is unknown.
func MachineShare() Size { return machineMemory(os.DirFS("/")) / 4 * 3 }

// machineMemory reads the memory of a Linux machine, and the limits of the control groups around this
// process.
func machineMemory(root fs.FS) Size {
	least := Size(math.MaxUint64)
	consider := func(file string, value func(text string) string, unit Size) {
		text, err := fs.ReadFile(root, file)
		if err != nil {
			return
		}
		if n, err := strconv.ParseUint(strings.TrimSpace(value(string(text))), 10, 63); err == nil && n > 0 {
			least = min(least, Size(n)*unit)
		}
	}
	consider("proc/meminfo", totalMemory, KiB)
	for _, dir := range cgroup.Dirs(root, "memory") {
		for _, file := range []string{"memory.max", "memory.limit_in_bytes"} { // of versions 2 and 1
			consider(path.Join(dir, file), func(text string) string { return text }, 1)
		}
	}
	if least == math.MaxUint64 {
		return 0
	}
	return least
}

// totalMemory returns the number in the first line of /proc/meminfo, "MemTotal: 24684000 kB".
func totalMemory(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	fields := strings.Fields(line)
	if len(fields) != 3 || fields[0] != "MemTotal:" {
		return ""
	}
	return fields[1]
}
