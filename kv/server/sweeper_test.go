package server

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/receipt"
)

// A client with the members' certificate prevents enforced grants. If the sweeper counted as one, no cluster
// with an expiring key could enforce them.
func TestTheSweeperIsNoClient(t *testing.T) {
	for source, want := range map[string]bool{receipt.Orphans: true, receipt.Expiry: true, receipt.Renewal: true, "": false} {
		get := newReceived(kvGet, &kvrpcpb.GetRequest{Context: &kvrpcpb.Context{RequestSource: source}})
		require.Equal(t, want, get.mayBeOfMember(), source)
	}
}
