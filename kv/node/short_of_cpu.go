package node

import (
	"context"
	"os"
	"time"

	"github.com/prometheus/procfs"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/config"
)

// Larger batches save CPU time, but writes must wait for them. That pays only while CPU time is the limit. So
// the store finds out whether it is, and tells its raft machine and its clients.

// cpuInterval is the time over which a store judges whether it is short of CPU.
const cpuInterval = 500 * time.Millisecond

// smallQuota is half a core. With at most that quota, the kernel pauses a busy store half of the time
// or more.
const smallQuota = 0.5

// cpuTimes are the times for which the threads of a process have run, and have waited for a core.
type cpuTimes struct{ ran, waited time.Duration }

// readCPUTimes returns the times since the start of this process. Only Linux reports the waits.
func readCPUTimes() (t cpuTimes) {
	threads, _ := procfs.AllThreads(os.Getpid()) // other systems have none
	for _, thread := range threads {
		if s, err := thread.Schedstat(); err == nil {
			t.ran += time.Duration(s.RunningNanoseconds)
			t.waited += time.Duration(s.WaitingNanoseconds)
		}
	}
	if t.ran == 0 {
		t.ran, _ = processUsage()
	}
	return t
}

// isShortOfCPU judges the times of one interval. A store is short of CPU if it uses most of its cores, or if
// it must often wait for them: other processes share the cores, or a quota limits the store. The few waits of
// an idle store mean nothing.
func isShortOfCPU(t cpuTimes, interval time.Duration, cores float64) bool {
	return !isIdle(t, interval, cores) && (usesMost(t, interval, cores) || t.waited >= t.ran/4)
}

func usesMost(t cpuTimes, interval time.Duration, cores float64) bool {
	return t.ran.Seconds() >= interval.Seconds()*cores*0.8
}

func isIdle(t cpuTimes, interval time.Duration, cores float64) bool {
	return t.ran.Seconds() < interval.Seconds()*min(cores/4, 0.05)
}

// enginesRest reports whether flushes and compactions should rest most of the time. At full speed, one of
// them alone uses up a quota of less than a core, and the kernel then stops the whole store in each period.
// That also delays the clients of a store that has CPU time to spare on average. A repair causes such
// compactions on all stores at once, because the tables of a snapshot usually enter level 0.
func enginesRest(t cpuTimes, interval time.Duration, cores float64) bool {
	return cores < 1 && !isIdle(t, interval, cores)
}

// pacesBackgroundWork reports whether the store paces its counts of regions, delays its heartbeats and times
// Go's collections. Under a small quota such work takes half of the store's CPU time while it runs. Clients
// of many stores then gather at the slow one, and in a large cluster nearly always some store is slow.
func pacesBackgroundWork(shortOfCPU bool, cores float64) bool {
	return shortOfCPU && cores <= smallQuota
}

// heartbeatDelay returns the transport's HeartbeatDelay. Heartbeats wait while the background work is paced.
// The delay is short enough that no follower campaigns. If a lease outlasts the heartbeat interval, it is
// renewed in time even if both the heartbeat and its response wait.
func heartbeatDelay(c *config.Raftstore, paced func() bool) func() time.Duration {
	tick := c.BaseTickInterval.Duration
	delay := tick * time.Duration(c.ElectionTimeoutTicks) / 5
	if spare := c.MaxLeaderLease.Duration - tick*time.Duration(c.HeartbeatTicks); spare > 0 {
		delay = min(delay, spare*2/5)
	}
	return func() time.Duration {
		if !paced() {
			return 0
		}
		return delay
	}
}

// watchCPU reports after each interval whether the store is short of CPU, and measures the longer
// windows for the scheduler.
func (n *Node) watchCPU(ctx context.Context) {
	before, since := readCPUTimes(), time.Now()
	meter := startCPUMeter(n.cores)
	defer n.engines.resting.Store(false) // the engines wait for their compactions when they close
	single := newSingleProcessor(n.ownsProcess)
	defer single.end()
	for wait.Sleep(ctx, cpuInterval) {
		now := readCPUTimes()
		times, interval := cpuTimes{now.ran - before.ran, now.waited - before.waited}, time.Since(since)
		short := isShortOfCPU(times, interval, meter.cores)
		n.store.SetCores(meter.cores)
		n.store.SetCPUQuota(meter.quota())
		n.store.SetShortOfCPU(short)
		n.server.SetShortOfCPU(short)
		n.engines.paced.Store(pacesBackgroundWork(short, meter.cores))
		n.engines.resting.Store(enginesRest(times, interval, meter.cores))
		single.adapt(needsSingleProcessor(times, interval, meter.cores))
		before, since = now, time.Now()
		if since.Sub(meter.began) >= cpuWindow {
			next := startCPUMeter(n.cores)
			n.meters.cpu.Store(meter.until(next))
			meter = next
		}
	}
}
