package closedts

import (
	"context"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file gives gaps their timestamps (package gap). The leader does so before it answers the request that
// has caused a gap. Otherwise a backup that begins after the answer could have an earlier timestamp, and its
// log would report a gap that the backup contains. If that fails, a later tick of the Service repeats it.

const (
	// stampTimeout limits how long an answer waits for the timestamp of its gap.
	stampTimeout = 2 * time.Second
	// stampRetry is the pause after a failure. The view of a region has the version after an ingest only a
	// moment after the ingest has ended.
	stampRetry = 10 * time.Millisecond
)

// AfterStamp returns a callback for the outcome of a change that may cause a gap. It passes the outcome to
// done when the gap has its timestamp, or stampTimeout has passed. It does not block.
func (c *Service) AfterStamp(regionID uint64, done func(error)) func(error) {
	return func(outcome error) {
		stamp := func() {
			ctx, cancel := context.WithTimeout(context.Background(), stampTimeout)
			defer cancel()
			for c.stamp(ctx, regionID) != nil && ctx.Err() == nil {
				time.Sleep(stampRetry)
			}
			done(nil)
		}
		if outcome != nil || !c.Transactions() || !c.host.Go(stamp) {
			done(outcome)
		}
	}
}

// stamp gives a timestamp to the gaps of a region that have none. It does nothing if this store does not lead
// the region.
func (c *Service) stamp(ctx context.Context, regionID uint64) error {
	v := c.View(regionID)
	if v == nil || !v.IsLeader {
		return nil
	}
	at := storage.Target{RegionID: regionID, Epoch: v.Region.RegionEpoch}
	snap, err := storage.Snap(ctx, c.host.Storage, at)
	if err != nil {
		return err
	}
	gaps, err := apply.ReadGaps(snap, regionID)
	_ = snap.Close() // an error does not invalidate what was read
	index, unstamped := gaps.Unstamped()
	if err != nil || !unstamped {
		return err
	}
	ts, err := c.host.Timestamp(ctx)
	if err != nil {
		return err
	}
	write := storage.Modify{
		Op: storage.Delete, CF: engine.Write, Key: v.Region.StartKey, Value: gap.AppendStamp(nil, index, ts),
	}
	written := make(chan error, 1)
	c.host.Storage.Write(ctx, at, 0, []storage.Modify{write}, func(err error) { written <- err })
	select {
	case err := <-written:
		return err
	case <-ctx.Done():
		return region.ErrUndetermined
	}
}

// stampLeftovers stamps the gaps that are left without a timestamp, for example by a leader that has crashed.
func (c *Service) stampLeftovers(ctx context.Context, snap engine.Snapshot, led []machine.Led) {
	if snap == nil {
		return
	}
	lower, upper := keys.AllUnstampedGaps()
	it, err := snap.NewIterator(engine.Local, engine.IterOptions{Lower: lower, Upper: upper, KeyOnly: true})
	if err != nil {
		return // the next tick looks again
	}
	defer func() { _ = it.Close() }()
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		id, err := keys.DecodeUnstampedGaps(it.Key())
		if err != nil || c.stamping[id] || !slices.ContainsFunc(led, func(l machine.Led) bool { return l.Region.Id == id }) {
			continue
		}
		c.stamping[id] = true
		c.spawn(ctx, func() func() {
			ctx, cancel := context.WithTimeout(ctx, stampTimeout)
			defer cancel()
			_ = c.stamp(ctx, id) // the next tick tries again
			return func() { delete(c.stamping, id) }
		})
	}
}
