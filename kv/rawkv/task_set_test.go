package rawkv

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
)

func responses(p request.Parted) (all []request.Response) {
	for _, t := range p.Answered {
		all = append(all, t.Result.Response)
	}
	return all
}

// The blind writes of a message share one write, and its reads share one snapshot. If a single key may have
// caused a rejection, the writes of each request are proposed again separately.
func TestPointsOfATaskSet(t *testing.T) {
	var sets request.TaskSets
	for _, req := range []request.Request{
		&kvrpcpb.RawPutRequest{Key: b("a"), Value: b("1")}, &kvrpcpb.RawGetRequest{Key: b("c")},
		&kvrpcpb.RawDeleteRequest{Key: b("b")}, &kvrpcpb.RawGetRequest{Key: b("d")},
	} {
		sets.Add(newTask(plain, req, at(0)), 8)
	}
	require.Len(t, sets.All, 2)
	x, writes, reads := request.NewExecutor(64, 8), sets.All[0], sets.All[1]
	require.Empty(t, x.StartSet(writes))
	require.Equal(t, request.Write, writes.Step())
	require.Empty(t, x.StartSet(reads))
	require.True(t, reads.Execute(context.Background(), snapshotOf(t, "c", "1"), nil, time.Time{}))
	require.Equal(t, []request.Response{
		&kvrpcpb.RawGetResponse{Value: b("1")}, &kvrpcpb.RawGetResponse{NotFound: true},
	}, responses(x.SetExecuted(reads)))

	p := x.SetWritten(writes, &region.KeyNotInRegionError{Key: b("a")})
	require.Empty(t, p.Answered)
	require.Equal(t, request.Answer, writes.Step())
	require.Len(t, p.Alone, 2)
	for i, want := range []request.Response{&kvrpcpb.RawPutResponse{}, &kvrpcpb.RawDeleteResponse{}} {
		require.Equal(t, request.Write, p.Alone[i].Step())
		require.Equal(t, []request.Response{want}, responses(x.SetWritten(p.Alone[i], nil)))
	}
	require.Zero(t, x.Holding())
}
