package test_raftstore

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// requestTimeout limits one attempt, because a leader that is partitioned away never answers.
const requestTimeout = time.Second

// LeaderOfRegion returns a region's leader according to the stores: the leader with the highest term, or nil
// if there is none.
func (c *Cluster) LeaderOfRegion(regionID uint64) *metapb.Peer {
	var leader *metapb.Peer
	var term uint64
	for id := range c.engines {
		n := c.node(id)
		if n == nil {
			continue
		}
		if v := n.store.View(regionID); v != nil && !v.Gone && v.IsLeader && v.Term >= term {
			leader, term = &metapb.Peer{Id: v.PeerID, StoreId: id}, v.Term
		}
	}
	return leader
}

// GetRegion returns the region that contains key, as its leader knows it.
func (c *Cluster) GetRegion(key []byte) *metapb.Region {
	var r *metapb.Region
	c.Eventually(func() bool {
		r, _ = c.Scheduler.RegionOf(key)
		if r == nil {
			return false
		}
		leader := c.LeaderOfRegion(r.Id)
		if leader == nil {
			return false
		}
		n := c.node(leader.StoreId)
		if n == nil {
			return false
		}
		v := n.store.View(r.Id)
		if v == nil || v.Gone || !region.Contains(v.Region, key) {
			return false
		}
		r = v.Region
		return true
	}, "a region with a leader for key %q", key)
	return r
}

// try makes one attempt of a request at the leader of key's region.
func (c *Cluster) try(key []byte, attempt func(ctx context.Context, n *storeNode, at storage.Target) error) error {
	r, _ := c.Scheduler.RegionOf(key)
	if r == nil {
		return &region.NotFoundError{}
	}
	leader := c.LeaderOfRegion(r.Id)
	if leader == nil {
		return &region.NotLeaderError{RegionID: r.Id}
	}
	n := c.node(leader.StoreId)
	if n == nil {
		return &region.NotLeaderError{RegionID: r.Id}
	}
	at := storage.Target{RegionID: r.Id, PeerID: leader.Id, StoreID: leader.StoreId, Epoch: r.RegionEpoch}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return attempt(ctx, n, at)
}

// request repeats try until it succeeds.
func (c *Cluster) request(key []byte, attempt func(ctx context.Context, n *storeNode, at storage.Target) error) {
	c.t.Helper()
	var err error
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if err = c.try(key, attempt); err == nil {
			return
		}
	}
	require.NoError(c.t, err, "no answer for key %q in 30 s", key)
}

// applyWithin is like storage.Apply, but returns region.ErrUndetermined when ctx ends.
func applyWithin(ctx context.Context, n *storeNode, at storage.Target, batch ...storage.Modify) error {
	done := make(chan error, 1)
	n.storage.Write(ctx, at, 0, batch, func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return region.ErrUndetermined
	}
}

// MustPut writes a pair. It may write the pair more than once.
func (c *Cluster) MustPut(key, value []byte) {
	c.t.Helper()
	c.MustPutCF(engine.Default, key, value)
}

// MustPutCF is like MustPut, for any column family.
func (c *Cluster) MustPutCF(cf engine.CF, key, value []byte) {
	c.t.Helper()
	c.request(key, func(ctx context.Context, n *storeNode, at storage.Target) error {
		return applyWithin(ctx, n, at, storage.Modify{Op: storage.Put, CF: cf, Key: key, Value: value})
	})
}

// MustDelete deletes a key.
func (c *Cluster) MustDelete(key []byte) {
	c.t.Helper()
	c.MustDeleteCF(engine.Default, key)
}

// MustDeleteCF is like MustDelete, for any column family.
func (c *Cluster) MustDeleteCF(cf engine.CF, key []byte) {
	c.t.Helper()
	c.request(key, func(ctx context.Context, n *storeNode, at storage.Target) error {
		return applyWithin(ctx, n, at, storage.Modify{Op: storage.Delete, CF: cf, Key: key})
	})
}

// Get returns the value of a key, or nil if the key does not exist.
func (c *Cluster) Get(key []byte) []byte {
	c.t.Helper()
	var value []byte
	c.request(key, func(ctx context.Context, n *storeNode, at storage.Target) error {
		snap, err := storage.Snap(ctx, n.storage, at)
		if err != nil {
			return err
		}
		defer func() { _ = snap.Close() }()
		value, err = snap.Get(engine.Default, key)
		return err
	})
	return value
}

// MustGet reads a key, and fails the test if it does not have this value.
func (c *Cluster) MustGet(key, value []byte) {
	c.t.Helper()
	require.Equal(c.t, string(value), string(c.Get(key)), "key %q", key)
}

// Scan returns the values of [start, end), in the order of their keys, from all regions in the range.
func (c *Cluster) Scan(start, end []byte) [][]byte {
	c.t.Helper()
	var values [][]byte
	for key := start; ; {
		var page [][]byte
		var next []byte
		c.request(key, func(ctx context.Context, n *storeNode, at storage.Target) error {
			snap, err := storage.Snap(ctx, n.storage, at)
			if err != nil {
				return err
			}
			defer func() { _ = snap.Close() }()
			page, next = nil, snap.Region().EndKey
			it, err := snap.NewIterator(engine.Default, engine.IterOptions{Lower: key, Upper: end})
			if err != nil {
				return err
			}
			for ok := it.SeekGE(nil); ok && region.Contains(snap.Region(), it.Key()); ok = it.Next() {
				page = append(page, append([]byte(nil), it.Value()...))
			}
			return it.Close()
		})
		values = append(values, page...)
		if len(next) == 0 || string(next) >= string(end) {
			return values
		}
		key = next
	}
}

// MustTransferLeader transfers the leadership to the region's peer on to's store, whatever id that peer has.
// It waits until that peer has applied the earlier entries: until then its region may be out of date.
func (c *Cluster) MustTransferLeader(regionID uint64, to *metapb.Peer) {
	c.t.Helper()
	c.Eventually(func() bool {
		leader := c.LeaderOfRegion(regionID)
		if leader.GetStoreId() == to.StoreId {
			n := c.node(to.StoreId)
			if n == nil {
				return false
			}
			v := n.store.View(regionID)
			return v != nil && v.Ready
		}
		if r := c.shape(regionID); r != nil && region.FindPeerOn(r, to.StoreId) != nil {
			_ = c.admin(regionID, nil, machine.TransferLeader{To: region.FindPeerOn(r, to.StoreId)})
		}
		return false
	}, "the peer on store %d leads region %d", to.StoreId, regionID)
}

// engineValue reads a key directly from one store's engine, without raft.
func (c *Cluster) engineValue(storeID uint64, key []byte) []byte {
	return c.engines[storeID].value(c.t, engine.Default, key)
}

// value reads a key from the data engine. It returns nil if the key does not exist.
func (e *Engines) value(t require.TestingT, cf engine.CF, key []byte) []byte {
	snap := e.Kv.NewSnapshot()
	defer func() { _ = snap.Close() }()
	v, err := snap.Get(cf, key)
	require.NoError(t, err)
	return v
}
