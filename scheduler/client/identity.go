package client

import (
	"context"
	"sync/atomic"

	"github.com/pingcap/errors"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
)

// identity handles the metadata that accompanies kvproto's messages; the zero value sends and reads none.
type identity struct {
	self   func() registration.Store
	hear   func(*registration.Cluster)
	seeker atomic.Pointer[registration.Seeker]
}

// Describe adds the result of self to every later PutStore, Bootstrap and StoreHeartbeat, and calls hear with
// the scheduler's answer. These calls fail if the scheduler has not raised the cluster to feature.Oldest.
// Call Describe once, before any of these calls. Both functions must be safe for concurrent use, and must not
// block.
func (c *Client) Describe(self func() registration.Store, hear func(*registration.Cluster)) {
	c.identity.self, c.identity.hear = self, hear
}

// Introduce names a store in each later search for the leader. A store of another cluster is reported to the
// leader at once, because such a store is about to exit.
func (c *Client) Introduce(ctx context.Context, store registration.Seeker) {
	c.identity.seeker.Store(&store)
	if store.ClusterID == c.clusterID {
		return
	}
	if _, l, err := c.leaderConn(ctx); err == nil {
		c.askMember(ctx, l.addr, c.header()) // the store's own error matters more than this one
	}
}

// seeking returns the context for a request that searches for the leader.
func (i *identity) seeking(ctx context.Context) context.Context {
	if store := i.seeker.Load(); store != nil {
		return metadata.AppendToOutgoingContext(ctx, registration.SeekerHeader, registration.Encode(*store))
	}
	return ctx
}

// outgoing returns the context for a call, with the store's description.
func (i *identity) outgoing(ctx context.Context) context.Context {
	if i.self == nil {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, registration.StoreHeader, i.self().Header())
}

// received calls hear with the answer's metadata. If the call was rejected because another process holds the
// store's id or address, it returns an error with that holder.
func (i *identity) received(answer metadata.MD, refusal error) error {
	if refusal != nil && len(answer.Get(registration.HolderHeader)) > 0 {
		holder, err := registration.Decode[registration.Holder](answer.Get(registration.HolderHeader))
		if err != nil {
			return errors.Annotate(err, "the scheduler's answer")
		}
		return &registration.HeldError{Holder: holder, Cause: refusal}
	}
	if i.hear == nil || refusal != nil {
		return refusal
	}
	cluster, err := registration.Decode[registration.Cluster](answer.Get(registration.ClusterHeader))
	if err != nil {
		return errors.Annotate(err, "the scheduler's answer")
	}
	if cluster.Finished < feature.Oldest {
		return errors.Errorf("the leading scheduler runs a release before 0.7.0, or the upgrade to 0.7.0 is not finished "+
			"(feature level %d): %s", cluster.Finished, feature.UpgradeAdvice)
	}
	i.hear(&cluster)
	return nil
}
