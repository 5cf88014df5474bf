package server

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/memnet"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/rpc"
)

// slowConn sends 160 KiB a second.
type slowConn struct{ net.Conn }

func (c slowConn) Write(b []byte) (n int, err error) {
	for part := range slices.Chunk(b, 16<<10) {
		time.Sleep(time.Duration(len(part)) * time.Second / (160 << 10))
		if _, err := c.Conn.Write(part); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// TiKV's clients do not ask for reports, and would log each as an answer without a request.
func TestAStoreReportsTheProgressOfALargeRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, network := NewGRPC(NewServer(newStandalone(t, memdb.New()), Dependencies{}), GRPCConfig{}), new(memnet.Network)
		listener, err := network.Listen("store:0")
		require.NoError(t, err)
		conn := serveAt(t, g, listener, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			c, err := network.Dial(ctx, addr)
			return slowConn{c}, err
		}))
		reports := func(ctx context.Context) (n int) {
			stream, err := tikvpb.NewTikvClient(conn).BatchCommands(ctx)
			require.NoError(t, err)
			c := &batchClient{t: t, stream: stream}
			c.send(1, putCmd(clientContext(1), "a", strings.Repeat("v", 1<<20)))
			for c.receive(1)[0] != nil {
				n++
			}
			return n
		}
		require.Zero(t, reports(t.Context()))
		require.InDelta(t, 12, reports(rpc.WithProgress(t.Context())), 2, "two in each of six seconds")
	})
}
