package storemsg

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/raft"
)

func bundle() Bundle {
	return Bundle{
		[]Heartbeat{{1, raft.Heartbeat{From: 2, To: 3, Term: 4, Round: 5, RoundStart: 6, Commit: 7, Cancelled: 8}}},
		[]HeartbeatResponse{{11, raft.HeartbeatResponse{
			From: 12, To: 13, Term: 14, Round: 15, RoundStart: 16, Commit: 17, Hold: 300, Stall: raft.StallWrite,
		}}},
		LeaseRequest{21, 22},
		LeaseGrant{LeaseRequest{23, 24}, 25, 26, 27},
		0,
	}
}

// Stores of other releases read these bytes, so they must not change.
func TestTheEncodingOfABundle(t *testing.T) {
	var m raft_serverpb.RaftMessage
	bundle().Put(&m)
	require.EqualValues(t, 1_000_004, m.ExtraMsg.Type)
	whole := m.ExtraCtx
	regions := []byte{1, 1, 1, 2, 3, 4, 5, 6, 7, 8, 11, 12, 13, 14, 15, 16, 17, 0xac, 2, 2}
	require.Equal(t, append(regions, 21, 22, 23, 24, 25, 26, 27), whole)

	for _, m.ExtraCtx = range [][]byte{whole, append(whole, "\x00from a later release"...)} {
		own, err := Decode(&m)
		require.NoError(t, err)
		require.Equal(t, bundle(), own)
	}
	for n := range whole {
		m.ExtraCtx = whole[:n]
		_, err := Decode(&m)
		if n == len(regions) {
			require.NoError(t, err, "a bundle needs no request and no grant")
		} else {
			require.ErrorIs(t, err, ErrMalformed, "%d bytes", n)
		}
	}
}

func TestABundleEndsWithItsWorker(t *testing.T) {
	var plain, m raft_serverpb.RaftMessage
	b := bundle()
	b.Put(&plain)
	b.Worker = 2
	b.Put(&m)
	require.Equal(t, append(plain.ExtraCtx, 2), m.ExtraCtx)
	own, err := Decode(&m)
	require.NoError(t, err)
	require.Equal(t, b, own)
}

func TestABundleHasALimit(t *testing.T) {
	var m raft_serverpb.RaftMessage
	large := Bundle{Heartbeats: make([]Heartbeat, MaxBundle), Responses: make([]HeartbeatResponse, 1)}
	large.Put(&m)
	_, err := Decode(&m)
	require.ErrorContains(t, err, "the limit is 1024")
}
