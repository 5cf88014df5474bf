package view

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// urgentExpiry is the remaining time of a certificate below which the cluster is at risk.
const urgentExpiry = 7 * 24 * time.Hour

// certificates adds a finding about the processes that have announced the end of their certificates.
func (e *examination) certificates(stores []*cluster.Store, members []api.MemberHealth, wall time.Time) {
	var names []string
	var ends []int64
	expiring := make(map[uint64]bool)
	for _, s := range stores {
		if s.Self.CertificateEnds != 0 && s.MayComeBack() {
			expiring[s.ID()], ends = true, append(ends, s.Self.CertificateEnds)
		}
	}
	if len(expiring) > 0 {
		names = append(names, storeList(expiring))
	}
	for _, m := range members {
		if m.CertificateEnds != 0 {
			names, ends = append(names, "scheduler "+m.Name), append(ends, m.CertificateEnds)
		}
	}
	n := len(ends)
	if n == 0 {
		return
	}
	first, level, verb := time.Unix(slices.Min(ends), 0).UTC(), api.Waits, one(n, "expires", "expire")+" soon"
	if first.Sub(wall) < urgentExpiry {
		level = api.Risk
	}
	if first.Before(wall) {
		verb = one(n, "has expired", "have expired or expire soon")
	}
	do := fmt.Sprintf("replace the certificate files of %s; the first is valid until %s UTC, and no restart is needed",
		strings.Join(names, ", "), first.Format(time.DateTime))
	e.find(level, time.Time{}, "shoal ctl health", do, "%s %s", count(n, "certificate"), verb)
}
