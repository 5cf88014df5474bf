package view

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// nextStarts adds a finding about the processes that could not start again. It names their different
// reasons, because a typing error in one file must not hide a lost key elsewhere.
func (e *examination) nextStarts(all processes) {
	fails := func(p process) bool { return p.Safeguards != nil && p.StartProblem != "" }
	do := "restart nothing until this is repaired; if a key of the encryption is lost, run `shoal ctl backup` now"
	var reasons []string
	for _, p := range all {
		if fails(p) && len(reasons) < maxListed && !slices.Contains(reasons, p.StartProblem) {
			reasons = append(reasons, p.StartProblem)
			do += fmt.Sprintf(". The reason at %s: %s", p.name, p.StartProblem)
		}
	}
	if len(reasons) > 0 {
		e.find(api.Risk, time.Time{}, "shoal ctl health", do, "the next start of %s would fail", all.where(fails))
	}
}
