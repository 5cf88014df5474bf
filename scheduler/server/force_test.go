package server_test

import (
	"context"
	"os"
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/schedulertest"
	"github.com/shoal-kv/shoal/scheduler/server"
)

// granted requests an id and a timestamp from a scheduler.
func granted(t *testing.T, s *server.Server) (id, ts uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), soon)
	defer cancel()
	c, header := pdpb.NewPDClient(dialURL(t, s.ClientURL())), &pdpb.RequestHeader{ClusterId: s.ClusterID()}
	res, err := c.AllocID(ctx, &pdpb.AllocIDRequest{Header: header})
	require.NoError(t, err)
	stream, err := c.Tso(ctx)
	require.NoError(t, err)
	require.NoError(t, stream.Send(&pdpb.TsoRequest{Header: header, Count: 1}))
	answer, err := stream.Recv()
	require.NoError(t, err)
	return res.GetId(), timestamp.Compose(answer.GetTimestamp().GetPhysical(), answer.GetTimestamp().GetLogical())
}

// With an empty directory the scheduler fails and creates nothing there.
func TestForceNewClusterNeedsData(t *testing.T) {
	cfg := schedulertest.Config(t)
	cfg.ForceNewCluster = true
	s, err := server.New(cfg)
	require.NoError(t, err)
	require.ErrorContains(t, s.Start(context.Background()), "there is none in "+cfg.DataDir)
	left, err := os.ReadDir(cfg.DataDir)
	require.NoError(t, err)
	require.Empty(t, left)
}
