package view_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/view"
)

func TestHealthOfEncryption(t *testing.T) {
	type state = *registration.Encryption
	c := threeStores()
	safeguards := &registration.Safeguards{Redacts: true}
	headline := func(stores [3]state, schedulers ...state) string {
		for i, e := range stores {
			self := c.Term.Cluster.Store(uint64(i + 1)).Self
			self.Encryption, self.Safeguards = e, safeguards
			c.Term.Cluster.DescribeStore(uint64(i+1), self)
		}
		var members []api.MemberHealth
		for i, e := range schedulers {
			members = append(members, api.MemberHealth{
				Name: string(rune('a' + i)), Health: true, Encryption: e, Safeguards: safeguards,
			})
		}
		return view.Examine(leader{c}, members).Headline
	}
	with := func(change func(state)) state {
		e := &registration.Encryption{Method: "aes256-ctr", Counted: true, Valid: 100}
		change(e)
		return e
	}
	done, residue := with(func(state) {}), with(func(e state) { e.Residue = true })
	all, well := [3]state{done, done, done}, headline([3]state{}, nil)
	require.Equal(t, well, headline(all, done))
	require.Contains(t, headline([3]state{done, nil, done}, nil), "the data of scheduler a, store 2 is not encrypted")
	require.Contains(t, headline([3]state{with(func(e state) { e.Retired = 1 }), done, done}), "store 1 are being rewritten")
	require.Contains(t, headline([3]state{with(func(e state) { e.Problem = "full" }), done, done}), "store 1 cannot rotate")
	require.Contains(t, headline(all, done, residue), "scheduler b may still have region boundaries in plaintext")
	early := headline(all, with(func(e state) { e.Counted = false }), residue)
	require.Contains(t, early, "settings of scheduler a are not applied yet")
	require.NotContains(t, early, "boundaries", "a replacement would receive them")
	safeguards.Redacts = false
	require.Contains(t, headline(all), "may have users' keys in plaintext")
}
