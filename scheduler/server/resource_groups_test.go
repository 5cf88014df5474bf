package server_test

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/resource_manager"
	"github.com/stretchr/testify/require"
	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/opt"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
)

func (r *rig) client() (pd.Client, context.Context) {
	ctx, cancel := context.WithTimeout(r.ctx, soon)
	r.t.Cleanup(cancel)
	c, err := pd.NewClientWithContext(ctx, []string{r.s.ClientURL()}, pd.SecurityOption{})
	require.NoError(r.t, err)
	r.t.Cleanup(c.Close)
	return c, ctx
}

// Clients with resource control find the default group, and get all the tokens that they request.
func TestTheDefaultResourceGroup(t *testing.T) {
	r := newRig(t)
	c, ctx := r.client()
	group, err := c.GetResourceGroup(ctx, "default")
	require.NoError(t, err)
	limit := group.GetRUSettings().GetRU().GetSettings()
	require.Equal(t, &resource_manager.TokenLimitSettings{FillRate: 2147483647, BurstLimit: -1}, limit)
	require.Equal(t, uint32(8), group.GetPriority())
	groups, err := c.ListResourceGroups(ctx)
	require.NoError(t, err)
	require.Equal(t, []*resource_manager.ResourceGroup{group}, groups)
	_, err = c.GetResourceGroup(ctx, "batch")
	require.ErrorContains(t, err, "PD:resourcemanager:ErrGroupNotExists")
	_, err = c.AddResourceGroup(ctx, &resource_manager.ResourceGroup{Name: "batch"})
	require.ErrorContains(t, err, "there is only the group default")

	granted, err := c.AcquireTokenBuckets(ctx, &resource_manager.TokenBucketsRequest{
		Requests: []*resource_manager.TokenBucketRequest{{
			ResourceGroupName: "default", Request: &resource_manager.TokenBucketRequest_RuItems{
				RuItems: &resource_manager.TokenBucketRequest_RequestRU{
					RequestRU: []*resource_manager.RequestUnitItem{{Value: 1e6}},
				},
			},
		}},
	})
	require.NoError(t, err)
	tokens := granted[0].GetGrantedRUTokens()[0]
	require.Equal(t, &resource_manager.TokenBucket{Settings: limit, Tokens: 1e6}, tokens.GetGrantedTokens())
	require.Zero(t, tokens.GetTrickleTimeMs(), "at once")

	changes, err := c.Watch(ctx, pd.GroupSettingsPathPrefixBytes, opt.WithPrefix())
	require.NoError(t, err)
	select {
	case <-changes:
		require.Fail(t, "the stream has ended")
	default:
	}
}

// A cluster with data of API version 1 has no keyspaces. A list of them is no error, because programs then
// work on all keys.
func TestThereAreNoKeyspaces(t *testing.T) {
	r := newRig(t)
	r.bootstrap()
	self := registration.Store{Level: feature.Latest, Claims: registration.RawData}
	_, err := r.pd.PutStore(metadata.AppendToOutgoingContext(r.ctx, registration.StoreHeader, self.Header()),
		&pdpb.PutStoreRequest{Header: r.header(), Store: firstStore()})
	require.NoError(t, err)
	c, ctx := r.client()
	all, err := c.GetAllKeyspaces(ctx, 0, 0)
	require.NoError(t, err)
	require.Empty(t, all)
	_, err = c.LoadKeyspace(ctx, "DEFAULT")
	require.ErrorContains(t, err, "ENTRY_NOT_FOUND")
	require.ErrorContains(t, err, "keyspace does not exist: this cluster has none, and holds raw data")
	_, err = c.UpdateKeyspaceState(ctx, 1, keyspacepb.KeyspaceState_DISABLED)
	require.ErrorContains(t, err, "ENTRY_NOT_FOUND")
}
