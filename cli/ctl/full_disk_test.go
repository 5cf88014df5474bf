package ctl

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"github.com/shoal-kv/shoal/client/rawclient"
)

// A put on full disks ends after its patience with the stores' reason. Until then it may still succeed.
func TestAPutEndsOnFullDisks(t *testing.T) {
	full := &errorpb.Error{Message: "region 7: the disk is full on store 1", DiskFull: &errorpb.DiskFull{}}
	put := func(patience time.Duration, answers ...*errorpb.Error) error {
		return unlessFull(rememberRefusals(t.Context()), patience, func(ctx context.Context) error {
			for _, refused := range answers {
				send := interceptor.GetRPCInterceptorFromCtx(ctx).Wrap(func(string, *tikvrpc.Request) (*tikvrpc.Response, error) {
					return &tikvrpc.Response{Resp: &kvrpcpb.RawPutResponse{RegionError: refused}}, nil
				})
				_, err := send("b:2", tikvrpc.NewRequest(rawclient.Request, &kvrpcpb.RawPutRequest{}))
				require.NoError(t, err)
				if ctx.Err() != nil {
					return ctx.Err()
				}
			}
			return nil
		})
	}
	require.EqualError(t, put(0, full, nil),
		"region 7: the disk is full on store 1 (--timeout waits for free space); nothing was written")
	require.NoError(t, put(time.Hour, full, full, nil))
	require.NoError(t, put(0, &errorpb.Error{Message: "not leader"}, nil))
}
