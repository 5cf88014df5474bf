//go:build e2e

package changes

import (
	"errors"
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/watch"
)

// The present values of a keyspace have the keys that its clients use, and none of its neighbour.
func TestFollowInAKeyspace(t *testing.T) {
	t.Parallel()
	pd := []string{shoaltest.Start(t, shoaltest.Stores(1)).PD()}
	c, want := connect(t, pd[0]), make(map[string]string)
	for _, name := range []string{"bank", "shop", "zoo"} {
		_, err := c.api.CreateKeyspace(c.ctx, name)
		require.NoError(t, err)
		in := *c
		in.txn, err = txnkv.NewClient(pd, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(name))
		require.NoError(t, err)
		pairs := make(map[string]string)
		for i := range 50 {
			pairs[fmt.Sprint(i)] = name
		}
		if in.write(pairs, onePC); name == "shop" {
			want = pairs
		}
		require.NoError(t, in.txn.Close())
	}
	got, complete := make(map[string]string), errors.New("complete")
	apply := func(b watch.Batch) error {
		for _, change := range b.Changes {
			got[string(change.Key)] = string(change.Value)
		}
		if b.Resolved > 0 {
			return complete
		}
		return nil
	}
	require.ErrorIs(t, watch.Follow(c.ctx, pd, watch.Options{Keyspace: "shop", Txn: true}, apply), complete)
	require.Equal(t, want, got)
	require.ErrorContains(t, watch.Follow(c.ctx, pd, watch.Options{}, apply), "Options.Keyspace must name")
}
