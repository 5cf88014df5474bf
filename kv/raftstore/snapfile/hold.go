package snapfile

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Pace is called after a number of bytes, and returns when work may continue. Its error ends the work.
type Pace func(bytes int) error

// held is a region's data in the engine, kept unchanged until it has been sent to all receivers. The
// Manager's mutex guards users.
type held struct {
	key     Key
	region  *metapb.Region
	encoded []byte // the encoded region
	snap    engine.Snapshot
	pace    Pace
	// users counts the open streams, and the Manager while it holds the snapshot.
	users int
}

// Hold keeps the region's data in snap, to be sent under that key, to several receivers if necessary. Each
// transfer calls pace, possibly from several goroutines; it may be nil. Hold replaces an earlier snapshot of
// that key. snap belongs to the Manager from now on, also when Hold fails.
//
// The engine cannot free the disk space of data in a held snapshot, so the caller must call Delete or Sweep
// later.
func (m *Manager) Hold(key Key, region *metapb.Region, snap engine.Snapshot, pace Pace) error {
	h, err := newHeld(key, region, pace)
	if err != nil {
		_ = snap.Close() // nothing was read from it
		return err
	}
	h.snap = snap
	m.mu.Lock()
	before := m.held[key]
	if m.closed {
		before = h
	} else {
		m.held[key] = h
	}
	m.mu.Unlock()
	return m.giveBack(before)
}

func newHeld(key Key, region *metapb.Region, pace Pace) (*held, error) {
	if region.GetId() != key.RegionID {
		return nil, errors.Errorf("snapshot %+v cannot hold region %d", key, region.GetId())
	}
	encoded, err := region.Marshal()
	if err != nil {
		return nil, errors.Trace(err)
	}
	if len(encoded) > maxBlock {
		return nil, errors.Errorf("region %d takes %d bytes, the limit is %d", key.RegionID, len(encoded), maxBlock)
	}
	if pace == nil {
		pace = func(int) error { return nil }
	}
	return &held{key: key, region: region, encoded: encoded, pace: pace, users: 1}, nil
}

// open returns the region's pairs of a column family.
func (h *held) open(cf engine.CF) (engine.Source, error) {
	it, err := h.snap.NewIterator(cf, engine.IterOptions{Lower: h.region.StartKey, Upper: h.region.EndKey})
	return &iterated{Iterator: it}, err
}

// iterated are the pairs of an iterator.
type iterated struct {
	engine.Iterator
	begun bool
}

// Next moves to the next pair, first to the first one.
func (i *iterated) Next() bool {
	if !i.begun {
		i.begun = true
		return i.SeekGE(nil)
	}
	return i.Iterator.Next()
}

// letGo ends the Manager's own hold; open streams continue.
func (m *Manager) letGo(key Key) error {
	m.mu.Lock()
	h := m.held[key]
	delete(m.held, key)
	m.mu.Unlock()
	return m.giveBack(h)
}

// giveBack removes one user, and closes the engine's snapshot after the last.
func (m *Manager) giveBack(h *held) error {
	if h == nil {
		return nil
	}
	m.mu.Lock()
	h.users--
	last := h.users == 0
	m.mu.Unlock()
	if !last {
		return nil
	}
	return errors.Annotatef(h.snap.Close(), "let go of snapshot %+v", h.key)
}
