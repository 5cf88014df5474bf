package keyclient

import (
	"math"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

// A store that hangs keeps its connections open, so its silence looks like a slow link or an overload. A
// short timeout would turn slow commits into lost ones. But the other replicas know more: they elect a new
// leader after about a second. So an Env may ask them who leads while a call waits for a silent store, and
// give the call up once they name another leader.
//
// A wrong or outdated answer does no harm. The call then counts as lost, exactly as after a broken
// connection: the silent store may still execute it, and the operation repeats it only if that is safe.

// Inquiries returns the calls that ask the region's other replicas for their leader. It returns none if this
// call must wait for its own answer.
func (c *Call) Inquiries() (inquiries []Call) {
	if c.route == nil {
		return nil
	}
	for i, peer := range c.route.meta.Peers {
		to := c.route.contexts[i]
		to.RegionEpoch = nil // a follower names its leader before it checks the epoch, and a leader reads nothing
		if req := c.inquiry(&to); req != nil && peer.StoreId != c.store() {
			inquiries = append(inquiries, Call{Request: req})
		}
	}
	return inquiries
}

// inquiry returns a read that the client's rights permit, or nil. A right for raw keys may cover only a
// prefix, so a raw read asks for its own keys. A raw write has no inquiry: it would be undetermined if it
// were given up, whereas its store may still answer.
func (c *Call) inquiry(to *kvrpcpb.Context) Request {
	switch q := c.Request.(type) {
	case *kvrpcpb.RawGetRequest:
		return &kvrpcpb.RawGetRequest{Context: to, Key: q.Key}
	case *kvrpcpb.RawScanRequest:
		return &kvrpcpb.RawScanRequest{Context: to, StartKey: q.StartKey, EndKey: q.EndKey, Reverse: q.Reverse, Limit: 1}
	}
	if c.client.config.Raw {
		return nil
	}
	return &kvrpcpb.GetRequest{Context: to, Key: c.client.full([]byte{0}), Version: math.MaxUint64}
}

// FollowLeader reports whether the answer to one of the call's inquiries names a leader on another store. In
// that case, the region's next requests go to that leader.
func (c *Call) FollowLeader(inquiry *Call) bool {
	if inquiry.Response == nil {
		return false
	}
	leader := inquiry.Response.GetRegionError().GetNotLeader().GetLeader()
	if leader == nil || leader.StoreId == c.store() {
		return false
	}
	if i := c.route.indexOn(leader.StoreId); i >= 0 {
		c.route.leader.Store(int32(i))
	}
	return true
}

// newCall returns the call for a request to a region.
func (c *Client) newCall(r *route, req Request) Call { return Call{Request: req, client: c, route: r} }
