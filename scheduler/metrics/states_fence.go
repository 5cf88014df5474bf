package metrics

import (
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// showFence reports the fence, and the progress of a standby.
func (t leader) showFence(show show) {
	f := t.FenceStatus()
	show("shoal_fenced", truth(f.State.Closed()))
	show("shoal_standby_lag_seconds", f.LagSeconds)
	show("shoal_standby_stalled", truth(view.StandbyStalled(&f)))
	if f.State.Standby() {
		show("shoal_standby_applied_timestamp_seconds", float64(timestamp.Physical(f.Progress.Applied))/1000)
	}
}
