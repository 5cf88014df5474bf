package config

import (
	"math"
	"os"
	"runtime/debug"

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
	if total > 0 {
		c.FitMemory(total / Size(stores))
	}
}

// FitMemory sets memory-usage-limit to a size, or to the least one that the other keys need.
func (c *Config) FitMemory(size Size) {
	least, _ := c.leastMemory()
	c.MemoryUsageLimit = max(size/MiB*MiB, least)
}

// MachineShare returns three quarters of the memory of the machine, or of the container if that has less. The
// rest is for the page cache and for other processes. It returns 0 if the memory's size is unknown.
func MachineShare() Size { return Size(cgroup.Memory(os.DirFS("/"))) / 4 * 3 }
