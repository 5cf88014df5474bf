package ctl

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
)

// indebted is a cluster with one region, whose keyspace is above its rate for the first minute.
type indebted struct {
	keyclient.Env
	began time.Time
}

func (e indebted) Now() time.Duration { return time.Since(e.began) }

func (indebted) Pause(ctx context.Context, d time.Duration) bool { return wait.Sleep(ctx, d) }

func (indebted) LocateRange(context.Context, keyrange.Range, int) []keyclient.Located { return nil }

func (indebted) Locate(context.Context, []byte) (*metapb.Region, *metapb.Peer, error) {
	leader := &metapb.Peer{Id: 2, StoreId: 3}
	return &metapb.Region{Id: 1, RegionEpoch: &metapb.RegionEpoch{}, Peers: []*metapb.Peer{leader}}, leader, nil
}

func (e indebted) Exchange(_ context.Context, calls []keyclient.Call) {
	call := &calls[0]
	var refusal *errorpb.Error
	if e.Now() < time.Minute {
		refusal, call.Code = &errorpb.Error{Message: "above its rate", ServerIsBusy: &errorpb.ServerIsBusy{}}, errcode.Throttled
	}
	switch call.Request.(type) {
	case *kvrpcpb.RawDeleteRangeRequest:
		call.Response = &kvrpcpb.RawDeleteRangeResponse{RegionError: refusal}
	case *kvrpcpb.RawScanRequest:
		call.Response = &kvrpcpb.RawScanResponse{RegionError: refusal}
	default:
		call.Response = &kvrpcpb.RawGetKeyTTLResponse{RegionError: refusal, Ttl: 7}
	}
}

func TestLongWorkOnRawKeysWaitsForADebtBeyondItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inDebt := func() rawRecords {
			return rawRecords{keyclient.New(indebted{began: time.Now()}, keyclient.Config{Raw: true}), time.Second}
		}
		require.NoError(t, inDebt().delRange(t.Context(), keyrange.Prefix([]byte("a")), nil))
		_, err := countKeys(t.Context(), inDebt(), keyrange.Prefix([]byte("a")), 1, time.Second)
		require.NoError(t, err)

		rows, _, err := inDebt().withDeadlines(t.Context(), []rowfile.Row{{Key: []byte("a")}})
		require.NoError(t, err)
		require.Equal(t, time.Now().Unix()+7, rows[0].Expires.Unix())
	})
}
