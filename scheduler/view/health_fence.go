package view

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// maxFollowerSilence is the time without a report after which a standby's follower counts as dead.
const maxFollowerSilence = time.Minute

// FenceStatus returns the state of the cluster's fence.
func (v View) FenceStatus() (f api.FenceStatus) {
	at := v.Now()
	v.Read(func(m *machine.Term) { f = m.FenceStatus(at) })
	return f
}

// StandbyStalled reports whether a standby needs an administrator: nobody follows, or the follower fails.
func StandbyStalled(f *api.FenceStatus) bool {
	return f.State.Standby() && (f.Progress.Error != "" || seconds(f.SilentSeconds) > maxFollowerSilence)
}

// fence adds a fence that rejects writes, and a finding unless it is that of a standby that keeps up.
func (e *examination) fence(v View) {
	f, now := v.FenceStatus(), v.Now().Now
	if !f.State.Closed() {
		return
	}
	f.Progress.Keyspaces, f.Progress.Replayed = nil, nil // only the follower needs them
	e.Fence = &f
	const next = "shoal ctl health -o json"
	const look = "look at the log of `shoal ctl restore --follow`, and start it if it does not run"
	silence := seconds(f.SilentSeconds)
	switch {
	case f.State == api.Fenced:
		e.find(api.Waits, time.Time{}, next, "promote the standby, or accept writes again with `shoal ctl fence --lift`",
			"the cluster is fenced, and rejects writes")
	case f.State == api.Promoting:
		e.find(api.Waits, time.Time{}, next,
			"wait for the end of `shoal ctl promote`; if it has failed, run it again, or start the follower to remain a standby",
			"the promotion of the standby has not ended")
	case silence > maxFollowerSilence:
		e.find(api.Waits, now.Add(-silence), next, look, "the standby has no follower")
	case f.Progress.Error != "":
		e.find(api.Waits, time.Time{}, next, look, "the standby's follower reports an error")
	case f.Progress.Applied > 0 && seconds(f.LagSeconds) > maxLogLag:
		e.find(api.Waits, now.Add(-seconds(f.LagSeconds)), next,
			"check the health of the source, which shows whether its log advances; if the source is lost, `shoal ctl promote`",
			"the standby is behind")
	}
}
