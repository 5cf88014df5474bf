package cluster

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
)

func TestLikelyLeader(t *testing.T) {
	peers := []*metapb.Peer{{StoreId: 1, Role: metapb.PeerRole_Learner}, {StoreId: 2}, {StoreId: 3}, {StoreId: 4}}
	r, c := &Region{Meta: &metapb.Region{Peers: peers}}, &Cluster{}
	require.Same(t, peers[1], c.LikelyLeader(r), "no store has reported")
	c.stores = map[uint64]*Store{
		1: {Heard: time.Unix(3, 0)}, 2: {}, 3: {Heard: time.Unix(2, 0)}, 4: {Heard: time.Unix(1, 0)},
	}
	require.Same(t, peers[2], c.LikelyLeader(r))
	r.Leader = peers[3]
	require.Same(t, peers[3], c.LikelyLeader(r))
}
