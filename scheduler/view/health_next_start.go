package view

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// nextStarts adds a finding about the processes that could not start again.
func (e *examination) nextStarts(all processes) {
	fails := func(p process) bool { return p.Safeguards != nil && p.StartProblem != "" }
	if i := slices.IndexFunc(all, fails); i >= 0 {
		do := fmt.Sprintf("restart nothing until this is repaired; if a key of the encryption is lost, run "+
			"`shoal ctl backup` now. The reason at %s: %s", all[i].name, all[i].StartProblem)
		e.find(api.Risk, time.Time{}, "shoal ctl health", do, "the next start of %s would fail", all.where(fails))
	}
}
