package node

import (
	"cmp"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/shirou/gopsutil/v4/process"

	"github.com/shoal-kv/shoal/proto/registration"
)

// describeWithActivity is describe, with the numbers for the scheduler's history once the store serves.
func (n *Node) describeWithActivity() registration.Store {
	self := n.describe()
	if m := n.storeMetrics.Load(); m != nil {
		a := n.server.Activity()
		a.Syncs, a.Traffic = m.LogWrites(), n.traffic.TakeBusiest()
		a.CPU, a.Memory = processUsage()
		self.Activity = &a
		self.LacksMemory = n.memory.persistsAt(time.Now())
		self.Stuck = n.prober.stuckFor() > 0
		self.ExpiredLockOwner = n.server.ExpiredLockOwner()
	}
	return self
}

// processUsage returns the processor time and the resident memory of this process; 0 where the operating
// system does not report them.
func processUsage() (cpu time.Duration, memory uint64) {
	self := process.Process{Pid: int32(os.Getpid())}
	if t, err := self.Times(); err == nil {
		cpu = time.Duration((t.User + t.System) * float64(time.Second))
	}
	if m, err := self.MemoryInfo(); err == nil {
		memory = m.RSS
	}
	return cpu, memory
}

// cpuMeter measures the process's share of its cores, over at least cpuWindow: a single compaction must not
// make a store seem short of CPU.
type cpuMeter struct {
	mu    sync.Mutex
	since time.Time
	used  time.Duration
	last  uint64
}

const cpuWindow = 15 * time.Second

// percent returns the share in the last complete window. 0 cores means GOMAXPROCS.
func (m *cpuMeter) percent(cores int) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if window := time.Since(m.since); window >= cpuWindow {
		used, _ := processUsage()
		m.last = uint64(100*max(0, used-m.used)/window) / uint64(cmp.Or(cores, runtime.GOMAXPROCS(0)))
		m.since, m.used = time.Now(), used
	}
	return m.last
}
