package view

import (
	"strings"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// revertRenewedBy is the time after which a revert that does not renew its mark counts as interrupted. The
// command renews it once a minute.
const revertRenewedBy = 3 * time.Minute

// interruptedReverts adds a finding for each revert that has left its keys between two states.
func (e *examination) interruptedReverts(v View) {
	var marks []string
	at := v.Now()
	v.Read(func(m *machine.Term) {
		for _, b := range m.Barriers(at) {
			renewed := time.Duration(m.TTL(b, at))*time.Second > api.RevertFor-revertRenewedBy
			if strings.HasPrefix(b.ServiceID, api.RevertMark) && !renewed {
				marks = append(marks, b.ServiceID)
			}
		}
	})
	for _, mark := range marks {
		e.find(api.Waits, time.Time{}, "shoal ctl audit-log",
			"run the same `shoal ctl kv revert` again, or give it up: `shoal ctl gc drop-barrier "+mark+"`",
			"an interrupted revert has written only some of its keys")
	}
}
