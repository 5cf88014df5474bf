package ctl

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
)

// mvccRefuser is a cluster of one region, which refuses each request for the records of a key.
type mvccRefuser struct {
	keyclient.Env
	text string
}

func (mvccRefuser) Now() time.Duration { return 0 }

func (mvccRefuser) Locate(context.Context, []byte) (*metapb.Region, *metapb.Peer, error) {
	leader := &metapb.Peer{Id: 2, StoreId: 1}
	return &metapb.Region{Id: 3, RegionEpoch: &metapb.RegionEpoch{}, Peers: []*metapb.Peer{leader}}, leader, nil
}

func (r mvccRefuser) Exchange(_ context.Context, calls []keyclient.Call) {
	calls[0].Response = &kvrpcpb.MvccGetByKeyResponse{Error: r.text}
}

func TestTooManyRecordsAdviseALowerLimit(t *testing.T) {
	const (
		largeAnswer = "max response size exceeded, size: 1005, limit: 1000 (server.max-response-size)"
		largeKey    = "max key size exceeded, size: 9000, limit: 8192 (storage.max-key-size)"
	)
	for refusal, want := range map[string]string{
		largeAnswer: largeAnswer + ": ask for fewer records with a lower --limit, such as --limit 1",
		largeKey:    largeKey,
	} {
		for _, limit := range []uint32{0, 100} {
			keys := keyclient.New(mvccRefuser{text: refusal}, keyclient.Config{})
			_, _, err := newestRecords(t.Context(), keys, []byte("k"), limit)
			require.EqualError(t, err, want)
		}
	}
}
