package closedts

import (
	"encoding/hex"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Status describes a region's closed timestamp to administrators.
type Status struct {
	Timestamp uint64 `json:"timestamp"`
	// BehindMS is how far the timestamp is behind the scheduler's clock.
	BehindMS uint64 `json:"behind_ms"`
	// HeldBy is the lock that holds the timestamp back. Only the leader's store knows it.
	HeldBy *Holder `json:"held_by,omitempty"`
}

// Holder is a lock that holds a closed timestamp back.
type Holder struct {
	StoredKey []byte `json:"stored_key"`
	StartTS   uint64 `json:"start_ts"`
	// AgeMS is the time since the lock's transaction began.
	AgeMS uint64 `json:"age_ms"`
}

// Status returns the state of a region's closed timestamp, or nil if it has none.
func (c *Service) Status(regionID uint64) *Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, _, ok := c.replicas.Pair(regionID)
	if !ok {
		return nil
	}
	status := &Status{Timestamp: p.Timestamp, BehindMS: c.age(p.Timestamp)}
	for _, h := range c.holders {
		if h.RegionID == regionID {
			status.HeldBy = &Holder{h.Key, h.StartTS, c.age(h.StartTS)}
		}
	}
	return status
}

// age returns how far a timestamp is behind that of the last tick, in milliseconds. The caller holds c.mu.
func (c *Service) age(ts uint64) uint64 { return keys.Physical(max(c.latest, ts)) - keys.Physical(ts) }

// maxShownKey limits the part of a locked key that a store reports.
const maxShownKey = 128

// DescribeLag adds to the description of a feed that has reached a timestamp how far it is behind, and which
// lock holds its slowest region back.
func (c *Service) DescribeLag(d *registration.Feed, reached uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d.BehindMS = c.age(reached)
	for _, h := range c.holders {
		if h.RegionID == d.RegionID {
			key, err := keys.DecodeKey(h.Key)
			if err != nil {
				key = h.Key
			}
			d.HeldBy = &registration.FeedLock{Key: hex.EncodeToString(key[:min(len(key), maxShownKey)]), AgeMS: c.age(h.StartTS)}
		}
	}
}
