package node

import (
	"os"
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
		a.Disk = n.space.sharedDisk()
		self.Activity = &a
		self.Load = n.describeLoad()
		self.LacksMemory = n.memory.persistsAt(time.Now())
		self.Stuck = n.prober.stuckFor() > 0
		self.ExpiredLockOwner, self.Fence = n.server.ExpiredLockOwner(), n.server.ConfirmedFence()
		self.Load.LongWaits = registration.HasLongWaits(a.Contended)
		self.Load.Throttled = n.keyspaces.throttled.take(monotonic())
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

// describeLoad returns what the scheduler needs to spread the work.
func (n *Node) describeLoad() (l registration.Load) {
	if use := n.meters.cpu.Load(); use != nil {
		l.Cores, l.Spare, l.Workers = use.cores, use.sparePercent(), use.workers
	}
	l.Stalls, l.SinceStall = n.meters.stalls.recent()
	l.Window, l.Busiest = n.traffic.LastWindow()
	if !n.config().Split.WhenShortOfCPU {
		for i := range l.Busiest {
			b := &l.Busiest[i]
			b.SplitKey, b.Quantiles, b.Obstacle = nil, nil, registration.SplitsOff
		}
	}
	return l
}
