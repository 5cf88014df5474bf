package node

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"runtime"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"

	"github.com/shoal-kv/shoal/internal/cgroup"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/registration"
)

// cpuWindow is the time over which a store measures its CPU use for the scheduler. In a shorter time, a
// single compaction could make it seem short of CPU.
const cpuWindow = 15 * time.Second

// measureCPU measures one window after the other, until ctx ends. Only the scheduler and the metrics use the
// results.
func (n *Node) measureCPU(ctx context.Context) {
	for meter, busy := startCPUMeter(n.cores), n.busyTimes(); wait.Sleep(ctx, cpuWindow); {
		next, nextBusy := startCPUMeter(n.cores), n.busyTimes()
		use := meter.until(next)
		use.workers = nextBusy.since(busy, next.began.Sub(meter.began))
		n.meters.cpu.Store(use)
		meter, busy = next, nextBusy
	}
}

// cpuUse is a store's CPU use in one window, in cores.
type cpuUse struct {
	// cores is what the store may use, and capped is true if that is the quota of a control group.
	cores  float64
	capped bool
	// used is what the store has used, and idle what no process of the machine has used.
	used, idle float64
	workers    map[registration.WorkerKind]registration.Utilization
}

// percent returns the share of its cores that the store has used. A nil cpuUse returns 0.
func (u *cpuUse) percent() uint64 {
	if u == nil {
		return 0
	}
	return uint64(100 * u.used / u.cores)
}

// sparePercent returns the share of its cores that the store could have used in addition. Stores that share
// a busy machine all have little to spare, so the scheduler splits no region to move load between them. A
// quota counts as reserved for the store.
func (u *cpuUse) sparePercent() uint64 {
	spare := u.cores - u.used
	if !u.capped {
		spare = min(spare, u.idle)
	}
	return uint64(100 * max(0, spare) / u.cores)
}

// cpuMeter measures one window. It reads the quota again for each window, because a container can be resized.
type cpuMeter struct {
	cores      float64
	capped     bool
	began      time.Time
	used, idle time.Duration
}

// startCPUMeter begins a window. 0 cores means GOMAXPROCS.
func startCPUMeter(cores int) cpuMeter {
	m := cpuMeter{began: time.Now(), idle: machineIdle()}
	m.cores, m.capped = usableCores(os.DirFS("/"), cores)
	m.used, _ = processUsage()
	return m
}

// usableCores returns the given cores, or the quota of the process if that caps them.
func usableCores(root fs.FS, cores int) (usable float64, capped bool) {
	usable = float64(cmp.Or(cores, runtime.GOMAXPROCS(0)))
	if quota := cgroup.CPUQuota(root); quota > 0 && quota <= usable {
		return quota, true
	}
	return usable, false
}

// until returns the CPU use from the start of m to the start of next.
func (m cpuMeter) until(next cpuMeter) *cpuUse {
	window := float64(next.began.Sub(m.began))
	u := &cpuUse{cores: m.cores, capped: m.capped, used: float64(max(0, next.used-m.used)) / window, idle: m.cores}
	if next.idle > 0 {
		u.idle = float64(next.idle-m.idle) / window
	}
	return u
}

// machineIdle returns the time for which all cores together have been idle; 0 if it is unknown.
func machineIdle() time.Duration {
	all, err := cpu.Times(false)
	if err != nil || len(all) == 0 {
		return 0
	}
	return time.Duration((all[0].Idle + all[0].Iowait) * float64(time.Second))
}
