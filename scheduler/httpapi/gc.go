package httpapi

import (
	"net/http"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// collectRoutes concern gc.
func (a *API) collectRoutes() []route {
	return []route{
		{"GET", "/gc", a.onCluster(httpCollection)},
		{"POST", "/gc/run", a.onCluster(withBody(httpCollect))},
		{"POST", "/gc/keep", a.onCluster(withBody(httpKeep))},
		{"POST", "/reverts", a.onCluster(withBody(httpRevert))},
		{"POST", "/gc/resume", a.onCluster(httpResumeCollecting)},
	}
}

func httpCollection(t *term, _ *http.Request) (any, error) {
	var res api.GCRun
	at := t.Now()
	t.Read(func(m *machine.Term) {
		c := m.GCRun()
		res = api.GCRun{
			Step: c.Step, Target: c.Target, Point: c.Point, HeldBy: c.HeldBy, Ended: c.Ended, Error: c.Error,
			LastFailure: c.LastFailure, Txn: m.TxnSafePoint(), Heard: m.HeardPoint(), GC: m.SafePoint(),
			Collector: m.Collector(), Now: at.Wall.UTC(), Timestamp: at.Timestamp,
			LifeTime: m.LifeTime().String(),
		}
	})
	return res, nil
}

// httpCollect starts gc unless it is running, and returns at once.
func httpCollect(t *term, r *http.Request, body api.GCRequest) (any, error) {
	keep, err := time.ParseDuration(body.Keep)
	if err != nil {
		return nil, badRequest("keep %q must be a duration, such as 10m", body.Keep)
	}
	err = t.change(http.StatusBadRequest, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.BeginGC(keep, at)
	})
	if err != nil {
		return nil, err
	}
	return httpCollection(t, r)
}

// httpKeep sets the life time of old versions.
func httpKeep(t *term, r *http.Request, body api.GCRequest) (any, error) {
	keep, err := time.ParseDuration(body.Keep)
	if body.Keep != api.DefaultLifeTime && (err != nil || keep == 0) {
		return nil, badRequest("keep %q must be a duration above 0, such as 24h, or %s", body.Keep, api.DefaultLifeTime)
	}
	set := func(m *machine.Term, _ machine.Now) (*machine.Save, error) { return m.SetLifeTime(keep) }
	if err := t.change(http.StatusBadRequest, set); err != nil {
		return nil, err
	}
	return httpCollection(t, r)
}

// httpRevert exists for the audit log, which records its request. It records none of a revert's transactions.
func httpRevert(*term, *http.Request, api.Revert) (any, error) { return "The revert is recorded.", nil }

// httpResumeCollecting makes the scheduler run gc again, in place of a client.
func httpResumeCollecting(t *term, r *http.Request) (any, error) {
	if err := t.change(http.StatusBadRequest, (*machine.Term).ResumeCollecting); err != nil {
		return nil, err
	}
	return httpCollection(t, r)
}
