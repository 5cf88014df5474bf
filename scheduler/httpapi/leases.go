package httpapi

import (
	"net/http"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// leaseRoutes change the marks of the keyspaces with leases.
func (a *API) leaseRoutes() []route {
	return []route{
		{"POST", "/leases/use", a.onCluster(httpUseLeases)},
		{"POST", "/leases/use/{name}", a.onCluster(httpUseLeases)},
		{"POST", "/leases/suspend", a.onCluster(withBody(httpSuspendLeases))},
		{"POST", "/leases/resume", a.onCluster(httpResumeLeases)},
	}
}

func httpUseLeases(t *term, r *http.Request) (any, error) {
	var use api.LeaseUse
	err := t.change(http.StatusBadRequest, func(m *machine.Term, at machine.Now) (save *machine.Save, err error) {
		use, save, err = m.UseLeases(r.PathValue("name"), at)
		return save, err
	})
	return use, err
}

func httpSuspendLeases(t *term, _ *http.Request, q api.SuspendLeases) (any, error) {
	err := t.change(http.StatusBadRequest, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.SuspendLeases(q, at)
	})
	if err != nil {
		return nil, err
	}
	return "The leases are suspended.", refused(http.StatusBadRequest, t.RaiseTimestamps(q.Above))
}

// httpResumeLeases records the end of a restore at once. If that were left to the upkeep, the first writes
// after the restore would count as restored.
func httpResumeLeases(t *term, _ *http.Request) (any, error) {
	return "The leases of finished restores can end.", t.change(http.StatusBadRequest, (*machine.Term).TendLeases)
}
