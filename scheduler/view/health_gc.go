package view

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// CollectorSilence returns the time since the latest call of the client that runs gc; 0 if the scheduler
// does.
func (v View) CollectorSilence() (silent time.Duration) {
	at := v.Now()
	v.Read(func(m *machine.Term) {
		if c := m.Collector(); c != nil {
			silent = machine.Silence(c, at)
		}
	})
	return silent
}

// collector adds a finding if the client that runs gc no longer calls: old versions then remain.
func (e *examination) collector(v View) {
	silent := v.CollectorSilence()
	if silent < machine.CollectorPatience {
		return
	}
	e.find(api.Waits, v.Now().Now.Add(-silent), "shoal ctl gc",
		"start the client that collects, which `shoal ctl gc` names, or let the scheduler do it: `shoal ctl gc resume`",
		"old versions are not deleted")
}

// failedGC adds a finding if the last finished run of gc failed. Its error names a lock that cannot be
// resolved, or a region that did not answer.
func (e *examination) failedGC(v View) {
	var run machine.GCRun
	v.Read(func(m *machine.Term) { run = m.GCRun() })
	if run.LastFailure != "" {
		e.find(api.Waits, time.Time{}, "shoal ctl gc",
			"run `shoal ctl gc run` when the cause is gone. The error was: "+run.LastFailure,
			"gc has failed, so old versions are not deleted")
	}
}

// interruptedBackups adds a finding for each interrupted backup that holds gc back.
func (e *examination) interruptedBackups(v View) {
	var barriers []api.Barrier
	at := v.Now()
	v.Read(func(m *machine.Term) { barriers = m.InterruptedBackups(at) })
	for _, b := range barriers {
		e.find(api.Waits, time.Time{}, "shoal ctl gc",
			"run the same `shoal ctl backup` again, or give it up: `shoal ctl gc drop-barrier "+b.ServiceID+"`",
			"an interrupted backup holds gc back")
	}
}
