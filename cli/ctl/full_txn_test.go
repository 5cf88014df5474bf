//go:build e2e

package ctl

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/connect"
)

// fullDisks refuses a number of commits in one region.
type fullDisks struct {
	keyclient.Env
	refusals int
}

func (e *fullDisks) Exchange(ctx context.Context, calls []keyclient.Call) {
	if _, commits := calls[0].Request.(*kvrpcpb.RawCoprocessorRequest); !commits || e.refusals == 0 {
		e.Env.Exchange(ctx, calls)
		return
	}
	e.refusals--
	calls[0].Response = &kvrpcpb.RawCoprocessorResponse{
		RegionError: &errorpb.Error{Message: "the disk is full", DiskFull: &errorpb.DiskFull{}},
	}
}

// The client gives up at full disks after a few attempts. A command waits for as long as its user has asked.
func TestATransactionWaitsForFreeSpace(t *testing.T) {
	cluster, disks := connect.To(t, shoaltest.Start(t, shoaltest.Stores(1)).PD()), &fullDisks{}
	kv, err := kvclient.Open(t.Context(), cluster, kvclient.Options{Wrap: func(env keyclient.Env) keyclient.Env {
		disks.Env = env
		return notingEnv{disks}
	}})
	require.NoError(t, err)
	defer kv.Close(t.Context())
	r := txnRecords{kv: kv}
	put := func(timeout time.Duration, refusals int) error {
		disks.refusals = refusals
		return unlessFull(rememberRefusals(t.Context()), timeout, func(ctx context.Context) error {
			return r.put(ctx, []byte("k"), []byte("v"), 0)
		})
	}
	require.NoError(t, put(time.Hour, 20))
	require.EqualError(t, put(0, math.MaxInt), "the disk is full (--timeout waits for free space); nothing was written")
}
