package raftkv

import (
	"bytes"
	"errors"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/internal/newest"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/traffic"
	"github.com/shoal-kv/shoal/proto/region"
)

// snapshot wraps the engine's snapshot: it samples reads, and it detects damage.
type snapshot struct {
	engine.Snapshot
	storage *Storage
	// traffic is nil if the reads do not count.
	traffic *traffic.Recorder
	region  *metapb.Region
	peerID  uint64
	term    uint64
}

// Get reads one key, and may sample the read of a user's key.
func (s *snapshot) Get(cf engine.CF, key []byte) ([]byte, error) {
	value, err := s.Snapshot.Get(cf, key)
	return s.got(cf, key, value, err)
}

// GetInto is Get for storage.GetInto.
func (s *snapshot) GetInto(room []byte, cf engine.CF, key []byte) ([]byte, error) {
	value, err := storage.GetInto(s.Snapshot, room, cf, key)
	return s.got(cf, key, value, err)
}

// got samples the read of a key, and judges its error.
func (s *snapshot) got(cf engine.CF, key, value []byte, err error) ([]byte, error) {
	if cf != engine.Local {
		s.CountRead(key, len(key)+len(value))
	}
	return value, s.judge(err)
}

var _ storage.ReadCounter = (*snapshot)(nil)

// CountRead implements storage.ReadCounter.
func (s *snapshot) CountRead(key []byte, size int) {
	if t := s.traffic; t.Chosen() {
		t.Add(s.region, traffic.Request{Start: key, Keys: 1, Bytes: uint64(size)})
	}
}

// NewestChanges implements newest.Snapshot, and may sample the scan.
func (s *snapshot) NewestChanges() newest.View {
	v := newest.Of(s.Snapshot)
	if t := s.traffic; t.Chosen() {
		v.Count = func(read keyrange.Range, keys, size int) {
			t.Add(s.region, traffic.Request{Start: read.Start, End: read.End, Keys: uint64(keys), Bytes: uint64(size)})
		}
	}
	return v
}

// NewIterator reads a range, and may sample the read. An iterator without bounds that begins with a search
// for a key reads single keys: each search counts like a Get.
func (s *snapshot) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	it, err := s.Snapshot.NewIterator(cf, opts)
	if err != nil {
		return nil, s.judge(err)
	}
	if s.traffic.Chosen() {
		c := &counted{Iterator: it, snap: s, read: traffic.Request{Start: opts.Lower, End: opts.Upper}}
		c.single = len(opts.Lower) == 0 && len(opts.Upper) == 0
		if len(opts.Upper) == 0 {
			c.read.End = s.region.EndKey
		}
		it = c
	}
	return iterator{it, s}, nil
}

// counted is an iterator that reports how much was read: on Close, or, if it reads single keys, also before
// each search for another one.
type counted struct {
	engine.Iterator
	snap   *snapshot
	read   traffic.Request
	single bool
	// stands is set while the iterator is at a key, and back if it has moved there from a larger key.
	stands, back bool
	limit        []byte
}

func (c *counted) SetLimit(limit []byte) {
	c.limit = append(c.limit[:0], limit...)
	c.Iterator.SetLimit(limit)
}

func (c *counted) SeekGE(key []byte) bool {
	if c.single = c.single && len(key) > 0; c.single {
		c.report()
		c.read = traffic.Request{Start: bytes.Clone(key)}
	}
	return c.see(c.Iterator.SeekGE(key), false)
}

func (c *counted) SeekLT(key []byte) bool {
	c.single = false
	return c.see(c.Iterator.SeekLT(key), true)
}

func (c *counted) Next() bool { return c.see(c.Iterator.Next(), false) }
func (c *counted) Prev() bool { return c.see(c.Iterator.Prev(), true) }

func (c *counted) see(ok, back bool) bool {
	if c.stands, c.back = ok, back; ok {
		c.read.Keys++
		c.read.Bytes += uint64(len(c.Key()) + c.ValueLen())
	}
	return ok
}

// report adds what was read. A scan may have ended long before its bound, at its limit of rows.
func (c *counted) report() {
	switch {
	case c.single && len(c.read.Start) == 0:
		return // the first search
	case c.single || !c.stands && !c.AtLimit():
	case c.back:
		c.read.Start = c.reached()
	default:
		c.read.End = c.reached()
	}
	c.snap.traffic.Add(c.snap.region, c.read)
}

// reached returns the key or the limit at which the last move has stopped.
func (c *counted) reached() []byte {
	if c.stands {
		return c.Key()
	}
	return c.limit
}

// Close also reports how much was read.
func (c *counted) Close() error {
	c.report()
	return c.Iterator.Close()
}

// iterator wraps the engine's iterator to detect damage.
type iterator struct {
	engine.Iterator
	snap *snapshot
}

func (i iterator) Err() error { return i.snap.judge(i.Iterator.Err()) }

// Close releases the iterator. Damage may have ended the iteration early.
func (i iterator) Close() error { return i.snap.judge(i.Iterator.Close()) }

// judge converts a damage error to a region error, which sends the client to another replica, and reports the
// damage to the region's worker.
func (s *snapshot) judge(err error) error {
	if !engine.IsCorruption(err) {
		return err
	}
	if !errors.Is(err, engine.ErrHealed) {
		s.storage.router.Damaged(s.region.Id, s.peerID, err)
	}
	refused := &region.DamagedError{RegionID: s.region.Id}
	if v := s.storage.router.View(s.region.Id); v != nil && v.Leader.GetId() != s.peerID {
		refused.Leader = v.Leader
	}
	return refused
}

func (s *snapshot) Region() *metapb.Region { return s.region }
func (s *snapshot) Term() uint64           { return s.term }
