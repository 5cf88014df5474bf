package view_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/view"
)

func report(c *schedsim.Cluster, store uint64, s *registration.Safeguards) {
	self := c.Term.Cluster.Store(store).Self
	self.Safeguards = s
	c.Term.Cluster.DescribeStore(store, self)
}

func TestHealthOfLogs(t *testing.T) {
	c := threeStores()
	report(c, 2, &registration.Safeguards{LogBlocked: true})
	h := view.Examine(leader{c}, []api.MemberHealth{
		{Name: "s1", Health: true, Safeguards: &registration.Safeguards{LogBlocked: true, AuditFails: true}},
	})
	require.Equal(t, "10 regions available; the log of scheduler s1, store 2 is blocked, and loses lines; "+
		"the audit trail of scheduler s1 cannot be written", h.Headline)
}

func TestChecklistNamesWhoFails(t *testing.T) {
	c := threeStores()
	good := &registration.Safeguards{Keys: []string{"a"}, ListsMembers: true, Redacts: true}
	report(c, 1, good)
	report(c, 2, &registration.Safeguards{NameKinds: []string{"uri-san"}, Profiling: true, AuditFails: true})
	list := view.Checklist(leader{c}, []api.MemberHealth{{Name: "s1", Safeguards: good, CertificateEnds: 1}})
	require.False(t, list.Passed)
	found := make(map[string]string)
	for _, check := range list.Checks {
		found[check.Name] = check.Found
		require.Equal(t, check.Passed, check.Do == "", check.Name)
	}
	for name, want := range map[string]string{
		"reports": "not known: store 3", "tls": "plain text: store 2", "expiry": "ends soon: scheduler s1",
		"members": "not set: store 2", "names": "unlike scheduler s1: store 2", "confirmed": "",
		"grants": "every certificate may do everything", "audit": "fails: store 2", "logs": "not redacted: store 2",
		"profiles": "on: store 2", "encryption": "plaintext: scheduler s1, store 1, store 2",
	} {
		require.Equal(t, want, found[name], name)
	}
}

func TestHealthOfTheNextStart(t *testing.T) {
	c := threeStores()
	report(c, 2, &registration.Safeguards{StartProblem: "KEYS is damaged"})
	h := view.Examine(leader{c}, nil)
	require.Equal(t, api.Risk, h.Level)
	require.Equal(t, "the next start of store 2 would fail", h.Findings[0].Text)
	require.Contains(t, h.Findings[0].Do, "KEYS is damaged")

	report(c, 1, &registration.Safeguards{StartProblem: "a typing error"})
	require.Regexp(t, "store 1: a typing error.*store 2: KEYS is damaged", view.Examine(leader{c}, nil).Findings[0].Do)
}
