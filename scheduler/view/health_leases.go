package view

import (
	"fmt"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// leasesOverdueAfter is the delay of an expiry that the health reports. The alert has the same limit.
const leasesOverdueAfter = time.Minute

// leases sums up the leases, and adds a finding for the keyspace whose expiry is most overdue.
func (e *examination) leases(v View) {
	var worst api.LeaseReport
	at, keyspace := v.Now(), ""
	v.Read(func(m *machine.Term) {
		for _, mark := range m.SweptLeases() {
			r := m.LeaseReport(mark, at)
			if e.Leases.Count += r.Leases; r.Overdue > worst.Overdue {
				worst, keyspace = r, mark.Keyspace
			}
		}
	})
	e.Leases.OverdueSeconds = int64(worst.Overdue / time.Second)
	if worst.Overdue <= leasesOverdueAfter {
		return
	}
	where, next := "", "shoal ctl lease list"
	if keyspace != "" {
		where, next = fmt.Sprintf(" in keyspace %q", keyspace), next+" --keyspace "+keyspace
	}
	do := "if many keys expire at once, wait, or raise the limits of their keyspace"
	if worst.Error != "" {
		do = fmt.Sprintf("their deletion fails as %q: the log of the leading scheduler has the error", worst.Error)
	}
	e.find(api.Risk, at.Now.Add(-worst.Overdue), next, do, "leases or keys with a TTL are overdue%s", where)
}
