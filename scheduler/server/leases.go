package server

import (
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// ReportLeases records the reports of the sweeper that runs beside this scheduler, and returns the marks of
// the keyspaces that it must sweep. There are none unless this scheduler leads.
func (s *Server) ReportLeases(reports map[api.LeaseMark]api.LeaseReport) (marks []api.LeaseMark) {
	if t := s.term.Load(); t != nil {
		_ = t.Act(func(m *machine.Term, at machine.Now) error { // it fails only if the leadership is lost
			marks = m.ReportLeases(reports, at)
			return nil
		})
	}
	return marks
}

// RaiseTimestamps implements httpapi.Leader.
func (t *term) RaiseTimestamps(above uint64) error {
	return t.timestamps.desk.allocate(func(at machine.Now) (*machine.Save, error) {
		return t.timestamps.machine.Raise(above, at)
	})
}
