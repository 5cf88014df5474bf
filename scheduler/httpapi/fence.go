package httpapi

import (
	"net/http"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// fenceRoutes read and change the fence, and the progress of a standby.
func (a *API) fenceRoutes() []route {
	return []route{
		{"GET", "/fence", a.onCluster(func(t *term, _ *http.Request) (any, error) { return t.FenceStatus(), nil })},
		{"POST", "/fence", a.onCluster(withBody(httpChangeFence))},
		{"POST", "/fence/report", a.onCluster(withBody(httpReportFence))},
	}
}

func httpChangeFence(t *term, _ *http.Request, q api.ChangeFence) (any, error) {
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

func httpReportFence(t *term, _ *http.Request, r api.FenceReport) (any, error) {
	err := t.change(http.StatusConflict, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.ReportFence(r, at)
	})
	if err == nil && r.Above > 0 {
		err = refused(http.StatusBadRequest, t.RaiseTimestamps(r.Above))
	}
	return "The report is saved.", err
}
