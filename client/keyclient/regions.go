package keyclient

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// route is a cached region. The cache may be wrong without harm, because stores check each request's epoch.
type route struct {
	meta *metapb.Region
	// Range has the region's boundaries as keys of requests.
	keyrange.Range
	// contexts has the Context of a request to each peer, and leader the index of the one to ask.
	contexts []kvrpcpb.Context
	leader   atomic.Int32
	// doubted is set if the scheduler must be asked again. The route stays for the case that it does not answer.
	doubted atomic.Bool
}

// indexOn returns the index of the region's peer on a store, or -1.
func (r *route) indexOn(store uint64) int {
	return slices.IndexFunc(r.meta.Peers, func(p *metapb.Peer) bool { return p.StoreId == store })
}

// encodes reports whether stores keep the client's keys in memcomparable form.
func (c *Client) encodes() bool { return !c.config.Raw || c.config.Version == keyspace.V2 }

var (
	errNoRegion = errcode.Errorf(errcode.Unavailable, "the scheduler knows no region for the key yet")
	errRawData  = errcode.Errorf(errcode.OtherData, "the boundaries of this cluster's regions are raw keys, and a cluster "+
		"holds one kind: use another cluster for transactions, or delete all keys and run `shoal ctl data forget`")
)

// learn adds a region to the cache. leaderOn is the store of its probable leader.
func (c *Client) learn(meta *metapb.Region, leaderOn uint64) (*route, error) {
	r, err := c.newRoute(meta, leaderOn)
	if err == nil {
		c.regions.put(r)
	}
	return r, err
}

func (c *Client) newRoute(meta *metapb.Region, leaderOn uint64) (*route, error) {
	r := &route{meta: meta, Range: keyrange.Range{Start: meta.GetStartKey(), End: meta.GetEndKey()}}
	for _, bound := range []*[]byte{&r.Start, &r.End} {
		if len(*bound) == 0 || !c.encodes() {
			continue
		}
		key, _, err := memcomparable.Decode(nil, *bound)
		if err != nil {
			return nil, errRawData
		}
		*bound = key
	}
	if len(meta.GetPeers()) == 0 || r.Empty() {
		return nil, errNoRegion
	}
	for _, peer := range meta.Peers {
		r.contexts = append(r.contexts, kvrpcpb.Context{
			RegionId: meta.Id, RegionEpoch: meta.RegionEpoch, Peer: peer,
			ApiVersion: c.config.Version, KeyspaceId: c.config.Keyspace, ClusterId: c.config.Cluster,
		})
	}
	r.leader.Store(int32(max(0, r.indexOn(leaderOn))))
	return r, nil
}

// stored returns a key in the form that the boundaries of regions have.
func (c *Client) stored(key []byte) []byte {
	if c.encodes() {
		return memcomparable.Encode(nil, key)
	}
	return key
}

// locate returns the route of a key.
func (c *Client) locate(ctx context.Context, key []byte) (*route, error) {
	known := c.regions.find(key)
	if known != nil && !known.doubted.Load() {
		return known, nil
	}
	if c.regions.endsAt(key) { // as when a scan enters its next region
		c.learnFirst(ctx, keyrange.Range{Start: key, End: c.all.End})
		if r := c.regions.find(key); r != nil {
			return r, nil
		}
	}
	meta, leader, err := c.env.Locate(ctx, c.stored(key))
	if err != nil && known != nil && ctx.Err() == nil {
		known.doubted.Store(false)
		return known, nil
	}
	if err != nil {
		return nil, err
	}
	r, err := c.learn(meta, leader.GetStoreId())
	if err == nil && !r.Contains(key) {
		return nil, errNoRegion
	}
	return r, err
}

// Redirect applies the client's rules to a region error of a request that the caller has sent itself.
// It returns the next place for a stored key, or false if the caller must ask the scheduler.
func Redirect(ctx context.Context, from Located, stored []byte, refusal *errorpb.Error) (Located, bool) {
	o := New(nil, Config{Raw: true}).begin(ctx) // it sends nothing, and takes keys as they are stored
	old, err := o.learn(from.Region, from.Leader.StoreId)
	if err != nil {
		return Located{}, false
	}
	_ = o.refused(old, from.Leader.StoreId, refusal, errcode.Unavailable) // the caller decides when to give up
	r := o.regions.find(stored)
	if r == nil || r.doubted.Load() {
		return Located{}, false
	}
	to := Located{r.meta, r.meta.Peers[r.leader.Load()]}
	return to, r != old || to.Leader.Id != from.Leader.Id
}

// routesAtOnce is the number of regions that a client looks up when it reads them in order.
const routesAtOnce = 128

// learnFirst adds the first regions of a range to the cache. It keeps the known routes, because stores have
// corrected their leaders.
func (c *Client) learnFirst(ctx context.Context, in keyrange.Range) {
	stored := keyrange.Range{Start: c.stored(in.Start)}
	if len(in.End) > 0 {
		stored.End = c.stored(in.End)
	}
	var unknown []*route
	for _, found := range c.env.LocateRange(ctx, stored, routesAtOnce) {
		r, err := c.newRoute(found.Region, found.Leader.GetStoreId())
		if err == nil && c.regions.find(r.Start) == nil {
			unknown = append(unknown, r)
		}
	}
	c.regions.put(unknown...)
}

// learnBefore caches the regions that a reverse scan will enter next. left is the region that the scan has
// just finished. The scheduler lists regions only in ascending order, and those at the start of a long range
// may never be needed. So the list begins at a prefix of the region's boundaries, which its neighbours
// probably share. If one list does not reach the scan, the next one continues it, until the two meet.
func (c *Client) learnBefore(ctx context.Context, left *route, in keyrange.Range) {
	common := keyrange.CommonLength(left.Start, left.End)
	near := in.Intersect(keyrange.Range{Start: left.Start[:max(common-1, 0)]})
	near.Start = c.regions.skipKnown(near.Start)
	if !near.Empty() {
		c.learnFirst(ctx, near)
	}
}

// locateLast returns the route with the last keys of a range that is not empty. The scheduler finds regions
// only by their keys, so the search begins at a key just below the range's end.
func (c *Client) locateLast(ctx context.Context, in keyrange.Range) (*route, error) {
	key := justBelow(in.End)
	if bytes.Compare(key, in.Start) < 0 {
		key = in.Start
	}
	if len(in.End) > 0 && c.regions.find(key) == nil {
		if left := c.regions.find(in.End); left != nil && bytes.Equal(left.Start, in.End) {
			c.learnBefore(ctx, left, in)
		}
	}
	for {
		r, err := c.locate(ctx, key)
		if err != nil || len(r.End) == 0 || len(in.End) > 0 && bytes.Compare(r.End, in.End) >= 0 {
			return r, err
		}
		key = r.End
	}
}

// justBelow returns a key below the end of a range, with hardly any keys in between.
func justBelow(end []byte) []byte {
	const high = "\xff\xff\xff\xff\xff\xff\xff\xff"
	last := len(end) - 1
	switch {
	case last < 0:
		return []byte(high)
	case end[last] == 0:
		return end[:last]
	}
	return slices.Concat(end[:last], []byte{end[last] - 1}, []byte(high))
}
