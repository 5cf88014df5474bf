//go:build e2e

package server_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/server"
)

func TestTheNextLeaderShowsTheHistoryOfTheLast(t *testing.T) {
	t.Parallel()
	g := newTrio(t)
	first, followers := g.roles()
	showsFirstTerm := func(s *server.Server) bool {
		_, body := do(t, "GET", s.ClientURL()+"/dashboard/api/history")
		return strings.Contains(body, `"detail":"`+nameOf(g, first)+`"`)
	}
	require.Eventually(t, func() bool { return showsFirstTerm(first) }, soon, poll)
	next := followers[0]
	code, body := do(t, "POST", first.ClientURL()+"/pd/api/v1/leader/transfer/"+nameOf(g, next))
	require.Equal(t, 200, code, body)
	require.Eventually(t, func() bool { return next.Leads() && showsFirstTerm(next) }, soon, poll)
}
