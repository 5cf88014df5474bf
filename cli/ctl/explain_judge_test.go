package ctl

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// answered returns a region with replicas in these roles on stores 1, 2, … All stores answer, and the first
// one leads.
func answered(roles ...string) *explainedRegion {
	a := &explainedRegion{}
	a.Region.ID = 7
	for i, role := range roles {
		store := uint64(i + 1)
		a.Peers = append(a.Peers, api.PeerExplanation{ID: 10 + store, Store: store, Role: role, State: api.Up})
		a.Replicas = append(a.Replicas, replica{StoreID: store, PeerID: 10 + store, IsLeader: i == 0, Term: 6})
	}
	return a
}

func TestAdviceIsGivenOnce(t *testing.T) {
	var a account
	a.conclude([]api.Finding{{Do: "wait"}, {Do: "add a store"}, {}, {Do: "wait; or start it"}, {Do: "start it"}})
	require.Equal(t, []string{"wait; or start it", "add a store"}, a.Do)
}

// TestJudge covers store reports that are hard to cause in a real cluster.
func TestJudge(t *testing.T) {
	voters := []string{"Voter", "Voter", "Voter"}
	silence := func(a *explainedRegion, stores ...int) {
		for _, s := range stores {
			a.Replicas[s-1].Error, a.Replicas[s-1].IsLeader = "connection refused", false
		}
	}
	for name, tc := range map[string]struct {
		roles         []string
		trouble       func(a *explainedRegion)
		verdict, text string
	}{
		"well": {voters, func(*explainedRegion) {}, "is well: store 1 leads it", ""},
		"election": {
			voters, func(a *explainedRegion) { a.Replicas[0].IsLeader = false }, "is unavailable",
			"None of its replicas leads",
		},
		"frozen": {
			voters, func(a *explainedRegion) { a.Replicas[0].Peer.MergeInto = 9 }, "is unavailable",
			"merged into region 9",
		},
		"differs": {
			voters, func(a *explainedRegion) { a.Replicas[2].Peer.Consistency.Differs = true }, "not as safe",
			"store 3 was not like the leader's",
		},
		"installs": {
			voters, func(a *explainedRegion) { a.Replicas[2].Peer.Snapshot.Installing = 5 }, "is well",
			"Store 3 installs a snapshot",
		},
		"old leader": {voters, func(a *explainedRegion) {
			a.Replicas[2].IsLeader, a.Replicas[2].Term = true, 7
		}, "is well: store 3 leads it", ""},
		"still leads": {
			voters, func(a *explainedRegion) { silence(a, 2, 3) }, "not as safe",
			"Store 1 says that it leads, but stores 2, 3 do not answer",
		},
		"no majority": {voters, func(a *explainedRegion) { silence(a, 1, 3) }, "is unavailable", "stores 1, 3 do not"},
		"lone learner": {
			[]string{"Voter", "Learner", "Learner"},
			func(a *explainedRegion) { silence(a, 2, 3) },
			"not as safe", "store 2 as Up, but it does not report",
		},
		"joint, old majority gone": {
			[]string{"IncomingVoter", "IncomingVoter", "Voter", "DemotingVoter", "DemotingVoter"},
			func(a *explainedRegion) { silence(a, 4, 5); a.Replicas[0].IsLeader = false }, "is unavailable",
			"stores 4, 5 do not",
		},
		"joint, both there": {
			[]string{"IncomingVoter", "IncomingVoter", "Voter", "DemotingVoter", "DemotingVoter"},
			func(a *explainedRegion) { silence(a, 5) }, "not as safe", "",
		},
		"only the scheduler is deaf": {voters, func(a *explainedRegion) {
			a.find(api.Finding{Level: api.Unavailable, Text: "It has lost its majority", Do: "start them"})
		}, "not as safe", "Yet store 1 leads it"},
	} {
		a := answered(tc.roles...)
		tc.trouble(a)
		a.judge()
		a.conclude(a.Findings)
		require.Contains(t, a.verdict(borderForm{KeyForm: form.Auto}), tc.verdict, name)
		all := ""
		for _, f := range a.Findings {
			all += f.Text + "\n"
		}
		require.Contains(t, all, tc.text, name)
		if a.has(api.Unavailable) || a.has(api.Risk) {
			require.NotEmpty(t, a.Do, "%s: something is to be done", name)
		} else {
			require.Empty(t, a.Do, name)
		}
	}
}
