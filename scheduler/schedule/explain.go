package schedule

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// An explanation shows an administrator why something does not move. It describes the state of a region
// (explain_region.go), or the balance between stores (explain_balance.go). The functions that make the
// decisions also compute the explanations, so that both agree. An explanation changes nothing except quotas,
// which it brings up to date: the caller must therefore have exclusive access to the coordinator.

// remedies contains the advice for each reason that includes word.
var remedies = []struct{ word, do string }{
	{"replica-schedule-limit", "let more replicas be made at once: `shoal ctl config set replica-schedule-limit 64`"},
	{"store limit remove-peer", "wait, or let more peers a minute move: `shoal ctl store limit all 60`"},
	{"store limit add-peer", "wait, or let more peers a minute move: `shoal ctl store limit all 60`"},
	{"max-snapshot-count", "wait, or let a store handle more snapshots at once: `shoal ctl config set max-snapshot-count 64`"},
	{
		"max-pending-peer-count",
		"wait, or let more peers of a store catch up at once: `shoal ctl config set max-pending-peer-count 64`",
	},
	{"low-space-ratio", "start another store, or free space on the disks"},
	{"isolation-level", "start a store elsewhere, label one (`shoal ctl store label`), or ask for less isolation"},
	{"constraints", "label a store as the rule asks (`shoal ctl store label`), or change the rule (`shoal ctl placement show`, `placement set`)"},
	{"every store holds one already", "start another store"},
	{"enable-make-up-replica", "let replicas be made: `shoal ctl config set enable-make-up-replica true`"},
	{
		"enable-replace-offline-replica",
		"let stores be drained: `shoal ctl config set enable-replace-offline-replica true`",
	},
	{"enable-remove-extra-replica", "let replicas be removed: `shoal ctl config set enable-remove-extra-replica true`"},
	{"it stalls", StallRemedy},
	{"lost its majority", "start the stores that do not report"},
	{"it is Disconnected", "start the stores that do not report, or another one"},
	{"it is Down", "start the stores that do not report, or another one"},
	{"it is Offline", "start another store, or take back one that is being drained: `shoal ctl store cancel-delete`"},
}

// remedy returns the advice for a reason: the first two that match.
func remedy(reason string) string {
	var list []string
	for _, r := range remedies {
		if strings.Contains(reason, r.word) && !slices.Contains(list, r.do) && len(list) < 2 {
			list = append(list, r.do)
		}
	}
	return strings.Join(list, "; or ")
}

// standstill returns the reasons why nothing is moved in the whole cluster.
func (c *Coordinator) standstill(now time.Time) []api.Finding {
	list := []api.Finding{}
	if c.cfg.HaltScheduling {
		list = append(list, api.Finding{
			Level: api.Waits, Text: "Nothing is scheduled at all: halt-scheduling is true",
			Do: "go on with scheduling: `shoal ctl config set halt-scheduling false`",
		})
	}
	if !c.Prepared(now) {
		list = append(list, api.Finding{
			Level: api.Waits, Since: c.born, Until: c.born.Add(waitLongest),
			Text: fmt.Sprintf("The scheduler has begun to lead, and moves and removes nothing until it has heard of most regions: %d of %d have reported", c.cl.Heard(), c.cl.RegionCount()),
		})
	}
	return list
}

// inFlight describes the current step of an operator.
func inFlight(rec operator.Record) api.Finding {
	step := ""
	if rec.Current < len(rec.Steps) {
		step = fmt.Sprintf(", step %d of %d: %s", rec.Current+1, len(rec.Steps), rec.Steps[rec.Current])
	}
	return api.Finding{
		Level: api.Note, Since: rec.Started,
		Text: fmt.Sprintf("It is being changed by %s (%s)%s", rec.Desc, rec.Brief, step),
	}
}

// plural formats a number with its noun.
func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// be chooses the singular or the plural form for a number.
func be(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// numbers joins ids with a separator.
func numbers(ids []uint64, between string) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", between)
}
