package schedule

import (
	"fmt"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

const (
	// saturated is the percentage of busy time from which work queues up before a worker.
	saturated = 90
	// uneven is the mean percentage below which a saturated worker has more than its share of the work.
	uneven = 60
)

const (
	addCores  = "add cores to the store, or add a store"
	splitsHot = "`shoal ctl hot write` shows the busiest regions; split them with `shoal ctl region split`, " +
		"so that more workers share their load"
)

// workerAdvice describes the kinds of workers, in the order of a write's way. subject names the busiest
// worker. do is the advice if all workers of the kind are busy.
var workerAdvice = []struct {
	kind        registration.WorkerKind
	level       api.Level
	subject, do string
}{
	{registration.Executor, api.Waits, "The executor", "add a store; more cores do not help"},
	{
		registration.DiskReaders, api.Waits, "The pool for reads of the disk",
		"use a disk with more IOPS, give the store more memory, or add a store",
	},
	{registration.RaftWorker, api.Waits, "A raft worker", addCores},
	// The log writer is always busy under concurrent writes, but each sync serves all writes that wait.
	{
		registration.LogWriter, api.Note, "The log writer",
		"if writes are too slow, use a disk with faster syncs; more writes can still share each sync",
	},
	{
		registration.ApplyWorker, api.Waits, "An apply worker",
		"if the store's log reports that the engine stops writes, use a faster disk; otherwise " + addCores,
	},
	{registration.Compactions, api.Waits, "The pool for compactions", "use a disk with more throughput, " + addCores},
}

// workerFindings names the saturated workers. For each kind, it shows the store where they are busiest.
func (c *Coordinator) workerFindings(now time.Time) (list []api.Finding) {
	for _, a := range workerAdvice {
		var worst *cluster.Store
		var use registration.Utilization
		stores := 0
		for _, s := range c.alive() {
			u := s.Self.Load.Workers[a.kind]
			if u.Busiest < saturated || s.Silent(now) {
				continue
			}
			if stores++; u.Busiest > use.Busiest {
				worst, use = s, u
			}
		}
		if worst == nil {
			continue
		}
		f := api.Finding{
			Level: a.level, Do: a.do,
			Text: fmt.Sprintf("%s of store %d is saturated: it works %d %% of the time", a.subject, worst.ID(), use.Busiest),
		}
		if use.Mean < uneven {
			f.Text, f.Do = fmt.Sprintf("%s, but the mean of its kind is %d %%", f.Text, use.Mean), splitsHot
		}
		if stores > 1 {
			f.Text += fmt.Sprintf(". This kind is also saturated on %s", plural(stores-1, "other store"))
		}
		list = append(list, f)
	}
	return list
}
