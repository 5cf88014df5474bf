package server

import (
	"bytes"
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/memnet"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
)

// snapshotSink reads snapshots as fast as they arrive.
type snapshotSink struct{ RaftService }

func (snapshotSink) Snapshot(stream tikvpb.Tikv_SnapshotServer) error {
	for {
		if _, err := stream.Recv(); err == io.EOF {
			return stream.SendAndClose(new(raft_serverpb.Done))
		} else if err != nil {
			return err
		}
	}
}

// copyLate delays all data without limiting the bandwidth: it reads while earlier data still waits.
func copyLate(to io.WriteCloser, from io.Reader, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, 4096)
	go func() {
		defer to.Close()
		for p := range packets {
			time.Sleep(time.Until(p.due))
			to.Write(p.data)
		}
	}()
	defer close(packets)
	for buffer := make([]byte, 64<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		packets <- packet{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
	}
}

// Flow control must not keep a snapshot for a store 60 ms away below the configured rate. The time is
// virtual, so only round trips count.
func TestADistantStoreReceivesSnapshotsAtTheirRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks = 48
		cfg := config.Default()
		cfg.MemoryUsageLimit = 6 * config.GiB
		cfg.DivideMemory()
		s := NewServer(newStandalone(t, memdb.New()), Dependencies{Raft: snapshotSink{}})
		g, network := NewGRPC(s, GRPCConfig{ReceiveWindow: int(cfg.ReceiveWindow())}), new(memnet.Network)
		listener, err := network.Listen("store:0")
		require.NoError(t, err)
		t.Cleanup(func() { time.Sleep(time.Second) }) // the last packets arrive
		conn := serveAt(t, g, listener, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			store, err := network.Dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			own, proxy := net.Pipe()
			go copyLate(store, proxy, 30*time.Millisecond)
			go copyLate(proxy, store, 30*time.Millisecond)
			return own, nil
		}))

		stream, err := tikvpb.NewTikvClient(conn).Snapshot(t.Context())
		require.NoError(t, err)
		began, chunk := time.Now(), &raft_serverpb.SnapshotChunk{Data: make([]byte, config.MiB)}
		for range chunks {
			require.NoError(t, stream.Send(chunk))
		}
		_, err = stream.CloseAndRecv()
		require.NoError(t, err)
		require.Greater(t, chunks/time.Since(began).Seconds(), float64(cfg.Server.SnapIOMaxBytesPerSec/config.MiB))
	})
}
