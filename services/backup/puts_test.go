package backup

import (
	"context"
	"io"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
)

// The size of a part decides how long its commit may take.
func TestAPartOfABatchKnowsItsSize(t *testing.T) {
	b, written := new(batch), 0
	b.add(Row{Key: []byte("key"), Value: make([]byte, 100)})
	require.NoError(t, b.inHalves(func(part *batch) error {
		written += part.bytes
		return nil
	}))
	require.Equal(t, 103, written)
}

// losingStore loses the answer to its first request.
type losingStore struct {
	keyclient.Env
	requests int
}

func (*losingStore) Locate(context.Context, []byte) (*metapb.Region, *metapb.Peer, error) {
	return &metapb.Region{Peers: []*metapb.Peer{{StoreId: 1}}}, nil, nil
}

func (e *losingStore) Exchange(_ context.Context, calls []keyclient.Call) {
	if e.requests++; e.requests == 1 {
		calls[0].Err = io.EOF
	} else {
		calls[0].Response = &kvrpcpb.RawBatchPutResponse{}
	}
}

func TestARestoreOfRawKeysOutlastsALostAnswer(t *testing.T) {
	b, store := new(batch), new(losingStore)
	b.add(Row{Key: []byte("key")})
	require.NoError(t, putRaw(t.Context(), keyclient.New(store, keyclient.Config{Raw: true}), b))
	require.Equal(t, 2, store.requests)
}
