package transport

import (
	"testing"
	"testing/synctest"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// A process's messages are accepted until a later start of its store is known, and then refused on open
// streams too.
func TestAReplacedProcessIsNotHeard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := new(directory)
		two := start(t, d, 2, "127.0.0.1:0")
		conn, err := d.dial(two.addr)
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close()) }()
		open := func(start ...string) tikvpb.Tikv_BatchRaftClient {
			ctx := metadata.AppendToOutgoingContext(t.Context(), clusterHeader, "42", fromHeader, "1", toHeader, "2")
			for _, b := range start {
				ctx = metadata.AppendToOutgoingContext(ctx, startHeader, b)
			}
			stream, err := tikvpb.NewTikvClient(conn).BatchRaft(ctx)
			require.NoError(t, err)
			return stream
		}
		heard := 0
		say := func(stream tikvpb.Tikv_BatchRaftClient) {
			heard++
			require.NoError(t, stream.Send(&tikvpb.BatchRaftMessage{Msgs: list(message(1, 2, 1, 1, 10))}))
			eventually(t, func() bool { return len(two.messages()) == heard }, "%d messages", heard)
		}
		refused := func(stream tikvpb.Tikv_BatchRaftClient) {
			_ = stream.Send(&tikvpb.BatchRaftMessage{Msgs: list(message(1, 2, 1, 1, 10))}) // it may have ended
			err := stream.RecvMsg(new(raft_serverpb.Done))
			require.Equal(t, codes.FailedPrecondition, status.Code(err), "%v", err)
			require.ErrorContains(t, err, "store 1 was started later than this process")
		}
		first, unnumbered := open("5"), open()
		say(first)
		say(unnumbered)
		say(open("9"))
		refused(first)
		refused(open("5"))
		say(unnumbered)
		require.Len(t, two.messages(), heard)
	})
}
