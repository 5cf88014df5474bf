package server_test

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
)

func TestPythonGetsNoMembersWithoutALeader(t *testing.T) {
	t.Parallel()
	g := newTrio(t)
	leader, followers := g.roles()
	conn := dialURL(t, leader.ClientURL())
	python, err := grpc.NewClient(conn.Target(), grpc.WithUserAgent("tonic/0.10.2"),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer python.Close()
	_, err = pdpb.NewPDClient(python).GetMembers(g.ctx, &pdpb.GetMembersRequest{})
	require.NoError(t, err)

	g.all = append(g.all[:0], leader) // the others must not be closed twice
	for _, s := range followers {
		s.Close()
	}
	require.Eventually(t, func() bool {
		res, err := pdpb.NewPDClient(conn).GetMembers(g.ctx, &pdpb.GetMembersRequest{})
		return err == nil && res.Leader == nil
	}, soon, poll)
	_, err = pdpb.NewPDClient(python).GetMembers(g.ctx, &pdpb.GetMembersRequest{})
	requireCode(t, codes.Unavailable, "no leader", err)
}
