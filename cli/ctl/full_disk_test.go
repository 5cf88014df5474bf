package ctl

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
)

// A put on full disks ends after its patience with the stores' reason. Until then it may still succeed.
func TestAPutEndsOnFullDisks(t *testing.T) {
	full := &errorpb.Error{Message: "region 7: the disk is full on store 1", DiskFull: &errorpb.DiskFull{}}
	put := func(patience time.Duration, answers ...*errorpb.Error) error {
		return unlessFull(rememberRefusals(t.Context()), patience, func(ctx context.Context) error {
			for _, refused := range answers {
				answerPut(ctx, 7, refused)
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

// fullStore refuses a number of raw puts.
type fullStore struct {
	keyclient.Env
	refusals int
}

func (*fullStore) Locate(context.Context, []byte) (*metapb.Region, *metapb.Peer, error) {
	return &metapb.Region{Peers: []*metapb.Peer{{StoreId: 1}}}, nil, nil
}

func (*fullStore) Pause(context.Context, time.Duration) bool { return true }

func (e *fullStore) Exchange(_ context.Context, calls []keyclient.Call) {
	resp := &kvrpcpb.RawPutResponse{}
	if e.refusals--; e.refusals >= 0 {
		full := &errorpb.DiskFull{StoreId: []uint64{1}}
		resp.RegionError = &errorpb.Error{Message: "the disk is full", DiskFull: full}
	}
	calls[0].Response = resp
}

// The client gives up at full disks after a few attempts. A command waits for as long as its user has asked.
func TestARawPutWaitsForFreeSpace(t *testing.T) {
	put := func(timeout time.Duration) error {
		r := rawRecords{keys: keyclient.New(notingEnv{&fullStore{refusals: 20}}, keyclient.Config{Raw: true})}
		return unlessFull(rememberRefusals(t.Context()), timeout, func(ctx context.Context) error {
			return r.put(ctx, []byte("k"), nil, 0)
		})
	}
	require.NoError(t, put(time.Hour))
	require.EqualError(t, put(0), "the disk is full (--timeout waits for free space); nothing was written")
}
