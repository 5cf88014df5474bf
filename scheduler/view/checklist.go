package view

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// process is what a store or a scheduler has reported about its protection.
type process struct {
	*registration.Safeguards // nil if that is not known
	name                     string
	// grants is the fingerprint of the grants that it follows, and expires is set if its certificate ends soon.
	grants  string
	expires bool
	// encryption is nil for a process without encryption at rest.
	encryption  *registration.Encryption
	isScheduler bool
}

// processes are the stores and schedulers of a cluster.
type processes []process

func processesOf(stores []*cluster.Store, members []api.MemberHealth, now time.Time) (all processes) {
	for _, m := range members {
		all = append(all, process{m.Safeguards, "scheduler " + m.Name, m.Grants, m.CertificateEnds != 0, m.Encryption, true})
	}
	for _, s := range stores {
		p := process{
			s.Self.Safeguards, fmt.Sprintf("store %d", s.ID()), s.Self.Grants, s.Self.CertificateEnds != 0,
			s.Self.Encryption, false,
		}
		if s.Silent(now) {
			p.Safeguards = nil
		}
		if s.MayComeBack() {
			all = append(all, p)
		}
	}
	return all
}

// that names the processes that have reported something; "" if there is none.
func (all processes) that(reports func(process) bool) string {
	return all.where(func(p process) bool { return p.Safeguards != nil && reports(p) })
}

func (all processes) where(match func(process) bool) string {
	var names []string
	for _, p := range all {
		if match(p) {
			names = append(names, p.name)
		}
	}
	if len(names) > maxListed {
		names = append(names[:maxListed], "…")
	}
	return strings.Join(names, ", ")
}

// logs adds findings about logs and audit trails that cannot be written.
func (e *examination) logs(all processes) {
	const next = "shoal ctl health"
	if names := all.that(func(p process) bool { return p.LogBlocked }); names != "" {
		e.find(api.Waits, time.Time{}, next, "check the disk of the log file, or the reader of standard error",
			"the log of %s is blocked, and loses lines", names)
	}
	if names := all.that(func(p process) bool { return p.AuditFails }); names != "" {
		e.find(api.Waits, time.Time{}, next, "check the directory audit in the data directory; the log has the error, and "+
			"the next record that is written ends this finding", "the audit trail of %s cannot be written", names)
	}
}

// Checklist compares a cluster with the checklist for production in docs/operate/security.md. members are the
// schedulers.
func Checklist(l Leader, members []api.MemberHealth) api.Checklist {
	var table access.Table
	l.Read(func(m *machine.Term) { table = m.Access() })
	return checklist(processesOf(View{l}.Stores(), members, l.Now().Now), table)
}

func checklist(all processes, table access.Table) api.Checklist {
	list := api.Checklist{Passed: true}
	// add adds an item, which has failed unless found is empty.
	add := func(name, text, found, do string) {
		item := api.Check{Name: name, Text: text, Passed: found == ""}
		if !item.Passed {
			list.Passed, item.Found, item.Do = false, found, do
		}
		list.Checks = append(list.Checks, item)
	}
	unless := func(ok bool, found string) string {
		if ok {
			return ""
		}
		return found
	}
	each := func(fault string, has func(process) bool) string {
		names := all.that(has)
		return unless(names == "", fault+": "+names)
	}
	silent := all.where(func(p process) bool { return p.Safeguards == nil })
	add("reports", "all stores and schedulers report their settings", unless(silent == "", "not known: "+silent),
		"start them: the other items omit them")
	add("tls", "all connections use mutual TLS", each("plain text", func(p process) bool { return len(p.Keys) == 0 }),
		"give all stores and schedulers certificates in [security]")
	add("expiry", "no member's certificate ends soon", each("ends soon", func(p process) bool { return p.expires }),
		"replace the certificate files")
	add("members", "only members may act as members", each("not set", func(p process) bool { return !p.ListsMembers }),
		"set security.member-names")
	add("names", "all read the same name from a certificate", all.otherNameKinds(), "set the same security.cert-name")
	add("grants", "grants are enforced", unless(table.Mode == access.Enforced, "every certificate may do everything"),
		"`shoal ctl access grant`, `shoal ctl access audit`, and then `shoal ctl access enforce`")
	fingerprint := table.Fingerprint()
	add("confirmed", "all follow the latest grants and revocations",
		each("not confirmed", func(p process) bool { return !table.Empty() && p.grants != fingerprint }),
		"wait for two heartbeats; if it lasts, read their logs")
	add("audit", "the audit trail is written", each("fails", func(p process) bool { return p.AuditFails }),
		"check the directory audit in the data directory")
	add("logs", "logs have no users' keys", each("not redacted", func(p process) bool { return !p.Redacts }),
		`set security.redact-info-log = "on"`)
	add("encryption", "data is encrypted at rest", each("plaintext", func(p process) bool {
		return !p.encryption.On() || p.encryption.Percent() < 100 || p.encryption.Residue
	}), "set [security.encryption], and watch `shoal ctl store encryption`")
	add("profiles", "profiles are off", each("on", func(p process) bool { return p.Profiling }), "remove enable-pprof")
	return list
}

// otherNameKinds names the processes whose security.cert-name differs from that of the first one.
func (all processes) otherNameKinds() string {
	first := slices.IndexFunc(all, func(p process) bool { return p.Safeguards != nil })
	if names := all.that(func(p process) bool { return !slices.Equal(p.NameKinds, all[first].NameKinds) }); names != "" {
		return "unlike " + all[first].name + ": " + names
	}
	return ""
}
