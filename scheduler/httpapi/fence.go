package httpapi

import (
	"context"
	"net/http"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// fenceRoutes read and change the fence, and the progress of a standby.
func (a *API) fenceRoutes() []route {
	return []route{
		{"GET", "/fence", a.onCluster(func(t *term, _ *http.Request) (any, error) { return t.FenceStatus(), nil })},
		{"POST", "/fence", a.onCluster(withBody(a.httpChangeFence))},
		{"POST", "/fence/report", a.onCluster(withBody(httpReportFence))},
	}
}

func (a *API) httpChangeFence(t *term, r *http.Request, q api.ChangeFence) (any, error) {
	if q.To.Closed() && !t.FenceStatus().State.Closed() {
		if err := a.checkSchedulersKeepFence(r.Context(), t.group); err != nil {
			return nil, err
		}
	}
	err := t.change(http.StatusConflict, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.ChangeFence(q, at)
	})
	if err != nil {
		return nil, err
	}
	// The epoch of a later request must not reach this caller, or two processes would hold the fence.
	now := t.FenceStatus()
	if now.State != q.To || q.To.Closed() && now.Holder != q.Holder {
		return nil, &apiError{http.StatusConflict, "another process has changed the fence at the same time"}
	}
	return now, nil
}

// checkSchedulersKeepFence returns an error if a scheduler would not know the fence when it leads.
func (a *API) checkSchedulersKeepFence(ctx context.Context, group Group) error {
	for _, m := range a.levelsOf(ctx, group) {
		if machine.IgnoresFence(m.Release) {
			return &apiError{http.StatusConflict, "scheduler " + m.Name + " runs release " + m.Release + ", which has no fence: upgrade it"}
		}
	}
	return nil
}

func httpReportFence(t *term, _ *http.Request, r api.FenceReport) (any, error) {
	err := t.change(http.StatusConflict, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.ReportFence(r, at)
	})
	if err == nil && r.Above > 0 {
		err = refused(http.StatusBadRequest, t.RaiseTimestamps(r.Above))
	}
	return "The report is saved.", err
}
