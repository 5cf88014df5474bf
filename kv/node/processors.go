package node

import (
	"os"
	"runtime"
	"time"
)

// processorsVariable is the Go runtime's variable. A value that the user sets takes precedence.
const processorsVariable = "GOMAXPROCS"

// EnsureProcessors gives Go's scheduler at least two processors, and returns the number of cores. A process
// that is a store calls it once. One of its threads usually waits for the disk, and keeps its processor until
// the runtime notices the wait, which takes longer than many such waits last. With a single processor, no
// read would be served in this time. EnsureProcessors does not override GOMAXPROCS from the environment. More
// processors than cores would cost CPU time (docs/internals/decisions.md).
func EnsureProcessors() (cores int) {
	cores = runtime.GOMAXPROCS(0)
	if cores == 1 && os.Getenv(processorsVariable) == "" {
		runtime.GOMAXPROCS(2)
	}
	return cores
}

// A store that uses up a small CPU quota runs on a single processor.
//
// With two, the runtime wakes a second thread for nearly each goroutine that becomes ready. That thread
// searches for work and sleeps again, which costs about a tenth of the quota if the store has many small
// messages. It gains little, because two threads only use up the quota sooner. A store with CPU time to spare
// keeps its processors, so that its reads wait neither for a compaction nor for the disk.

// singleProcessorLasts is the number of cpuIntervals for which a store keeps a single processor after it has
// last needed that. Each change stops all goroutines, and the saving itself lowers the use of the quota.
const singleProcessorLasts = 10

// needsSingleProcessor judges the times of one interval.
func needsSingleProcessor(t cpuTimes, interval time.Duration, cores float64) bool {
	return cores <= smallQuota && usesMost(t, interval, cores)
}

// singleProcessor switches the process between a single processor and its usual number.
type singleProcessor struct {
	// allowed is set if the store owns the process, and the user has not chosen a number.
	allowed bool
	// remaining is the number of intervals until the usual number returns, or 0 if the process has that number.
	remaining int
}

func newSingleProcessor(ownsProcess bool) *singleProcessor {
	return &singleProcessor{allowed: ownsProcess && os.Getenv(processorsVariable) == ""}
}

// adapt is called after each interval.
func (p *singleProcessor) adapt(needed bool) {
	switch {
	case needed && p.allowed:
		runtime.GOMAXPROCS(1) // does nothing if the number is the same
		p.remaining = singleProcessorLasts
	case p.remaining > 1:
		p.remaining--
	default:
		p.end()
	}
}

// end restores the runtime's default, which follows the quota of a container that is resized.
func (p *singleProcessor) end() {
	if p.remaining > 0 {
		p.remaining = 0
		runtime.SetDefaultGOMAXPROCS()
		EnsureProcessors()
	}
}
