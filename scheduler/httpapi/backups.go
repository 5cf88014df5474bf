package httpapi

import (
	"net/http"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// backupRoutes change the records of backups. The cluster's health shows them.
func (a *API) backupRoutes() []route {
	return []route{
		{"POST", "/backups/report", a.onCluster(withBody(httpReportBackup))},
		{"POST", "/backups/forget", a.onCluster(withBody(httpForgetBackup))},
		{"POST", "/backups/restored", a.onCluster(withBody(httpRestored))},
	}
}

func httpRestored(t *term, _ *http.Request, r api.Restored) (any, error) {
	record := func(m *machine.Term, at machine.Now) (*machine.Save, error) { return m.RecordRestore(r, at) }
	return "The restore is recorded.", t.change(http.StatusBadRequest, record)
}

func httpReportBackup(t *term, _ *http.Request, report api.BackupReport) (any, error) {
	return "The report is saved.", t.change(http.StatusBadRequest, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.ReportBackup(report, at)
	})
}

// httpForgetBackup removes the barriers first, so that the request can be repeated after a failure.
func httpForgetBackup(t *term, _ *http.Request, body api.ForgetBackup) (any, error) {
	var barriers []string
	t.Read(func(m *machine.Term) {
		for _, r := range m.Backups() {
			if r.Destination == body.Destination {
				barriers = r.Barriers
			}
		}
	})
	for _, name := range barriers {
		err := t.change(http.StatusBadRequest, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
			if name == api.GCWorker {
				return nil, nil
			}
			return m.SetServiceBarrier(name, 0, 0, at), nil
		})
		if err != nil {
			return nil, err
		}
	}
	return "The backup is forgotten.", t.change(http.StatusBadRequest, func(m *machine.Term, _ machine.Now) (*machine.Save, error) {
		return m.ForgetBackup(body.Destination)
	})
}
