package view

import (
	"strings"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// restorePatience is how long a restore may fail to renew its barrier before it counts as interrupted. The
// command renews it once a minute.
const restorePatience = 3 * time.Minute

// restores adds a finding for each restore that has not ended: clients find only a part of the rows.
func (e *examination) restores(v View) {
	at := v.Now()
	v.Read(func(m *machine.Term) {
		for _, b := range m.Barriers(at) {
			if strings.HasPrefix(b.ServiceID, api.RestoreBarrier) && b.ServiceID != api.StandbyBarrier {
				e.restore(b.ServiceID, api.RestoreFor-time.Duration(m.TTL(b, at))*time.Second, at.Now)
			}
		}
	})
}

// restore adds the finding for a restore that has not renewed its barrier for some time.
func (e *examination) restore(barrier string, silent time.Duration, now time.Time) {
	if silent < restorePatience {
		e.find(api.Waits, time.Time{}, "shoal ctl gc",
			"wait for the end of `shoal ctl restore`, or run it again if it was interrupted", "a restore has not ended")
		return
	}
	e.find(api.Risk, now.Add(-silent), "shoal ctl gc",
		"run the same `shoal ctl restore` again, or give it up: `shoal ctl gc drop-barrier "+barrier+"`",
		"a restore was interrupted, and rows may be missing")
}
