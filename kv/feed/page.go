package feed

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// PageRequest asks for the next page of a feed. Its snapshot must be taken after the request was made.
type PageRequest struct {
	RegionID uint64
	// Version is the region's version for which the feed was registered.
	Version    uint64
	End        []byte
	From       Cursor
	Checkpoint uint64
	Old        bool
	Raw        bool
	Layout     keyspace.Layout
	// Gaps is true if the page must have the gaps from its beginning on.
	Gaps  bool
	Limit int
	// Now is the second of the store's clock, which the shell sets. A page omits the raw values that have
	// expired by then, as a scan does.
	Now uint64

	of     *registration
	number uint64
}

// Request returns the request of the page's feed.
func (q *PageRequest) Request() *Request { return q.of.Request }

// ReadPage reads a page from a snapshot. safePoint is called after the snapshot was taken: every store knows
// a txn safe point before the first version below it is deleted, so the snapshot has all versions if the
// checkpoint is not below the safe point.
func ReadPage(snap storage.Snapshot, q *PageRequest, safePoint func() uint64) (*Page, error) {
	index, err := appliedIn(snap, q.RegionID, q.Version)
	if err != nil {
		return nil, err
	}
	if q.Raw { // gc deletes no raw keys
		return readRawPage(snap, q, index)
	}
	if point := safePoint(); q.Checkpoint < point {
		return nil, &CheckpointError{Checkpoint: q.Checkpoint, SafePoint: point}
	}
	page := &Page{Index: index}
	if q.Gaps {
		gaps, err := apply.ReadGaps(snap, q.RegionID)
		if err != nil {
			return nil, err
		}
		page.Gaps = gaps.After(q.Checkpoint).Within(q.From.Key, q.End)
	}
	records, err := snap.NewIterator(engine.Write,
		engine.IterOptions{Lower: q.From.Key, Upper: boundOf(q.End), NewerThan: q.Checkpoint})
	if err != nil {
		return nil, err
	}
	p := pageReader{PageRequest: q, snap: snap, records: records, values: mvcc.NewReader(snap), page: page}
	err = p.read()
	return page, cmp.Or(records.Close(), p.values.Close(), err) // a failed iterator looks like an exhausted one
}

// readRawPage reads a page of raw keys.
func readRawPage(snap engine.Snapshot, q *PageRequest, index uint64) (*Page, error) {
	it, err := snap.NewIterator(engine.Default, engine.IterOptions{Lower: q.From.Key, Upper: boundOf(q.End)})
	if err != nil {
		return nil, err
	}
	p, size := &Page{Index: index}, 0
	more := it.SeekGE(nil)
	for ; more && size < q.Limit && err == nil; more = it.Next() {
		r := &Row{Key: bytes.Clone(it.Key())}
		err = r.setRaw(q.Layout, bytes.Clone(it.Value()))
		if !r.Deleted && !keys.Expired(r.Expires, q.Now) {
			p.Rows = append(p.Rows, r)
		}
		size += r.size()
	}
	if p.Last = !more; more {
		p.Next = Cursor{Key: bytes.Clone(it.Key())}
	}
	if closed := it.Close(); closed != nil {
		err = closed
	}
	return p, err
}

// appliedIn returns the applied index of a region in a snapshot. The region must have the given version.
func appliedIn(snap engine.Snapshot, regionID, version uint64) (uint64, error) {
	stored, err := snap.Get(engine.Local, keys.RegionState(regionID))
	if err != nil {
		return 0, err
	}
	var state raft_serverpb.RegionLocalState
	if err := state.Unmarshal(stored); err != nil {
		return 0, errors.Annotatef(err, "region %d: region state", regionID)
	}
	switch {
	case stored == nil || state.State == raft_serverpb.PeerState_Tombstone:
		return 0, &region.NotFoundError{RegionID: regionID}
	case state.Region.RegionEpoch.GetVersion() != version:
		return 0, region.EpochNotMatch(state.Region, nil)
	}
	if stored, err = snap.Get(engine.Local, keys.ApplyState(regionID)); err != nil {
		return 0, err
	}
	var at raft_serverpb.RaftApplyState
	return at.AppliedIndex, errors.Annotatef(at.Unmarshal(stored), "region %d: apply state", regionID)
}

func boundOf(end []byte) []byte {
	if len(end) == 0 {
		return nil
	}
	return end
}

// pageReader reads a page of versions.
type pageReader struct {
	*PageRequest
	snap storage.Snapshot
	// records may omit those up to the checkpoint, so values reads the old values. valid is set while records is
	// at a record.
	records engine.Iterator
	valid   bool
	values  *mvcc.Reader
	page    *Page
	size    int
}

const (
	// visited is added to a page's size for each key, so that a page is short even if no key has changed.
	visited = 32
	// fewRecords is the number of a key's records for which steps are cheaper than a search.
	fewRecords = 8
)

func (p *pageReader) read() error {
	var key []byte
	for p.valid = p.records.SeekGE(nil); p.valid; p.skip(key) {
		found, _, err := keys.SplitVersion(p.records.Key())
		if err != nil {
			return err
		}
		if key = append(key[:0], found...); p.size >= p.Limit {
			p.page.Next = Cursor{Key: key}
			return nil
		}
		p.size += len(key) + visited
		all, err := p.versions(key)
		if err != nil {
			return err
		}
		if !all {
			p.page.Next = Cursor{Key: key, TS: p.page.Rows[len(p.page.Rows)-1].CommitTS}
			return nil
		}
	}
	p.page.Last = true
	return nil
}

// skip moves to the first record after those of a key.
func (p *pageReader) skip(key []byte) {
	for range fewRecords {
		if !p.at(key) {
			return
		}
		p.valid = p.records.Next()
	}
	if p.at(key) {
		p.valid = p.records.SeekGE(afterVersions(key))
	}
}

// at reports whether the iterator is at a record of a key.
func (p *pageReader) at(key []byte) bool { return p.valid && bytes.HasPrefix(p.records.Key(), key) }

// afterVersions returns a position after all versions of a key: none follows the one at timestamp 0.
func afterVersions(key []byte) []byte { return append(keys.Version(key, 0), 0) }

// versions adds the versions of a key that the feed needs, the oldest first. It returns false if the page has
// no room for the newest ones. At least one fits. The iterator is at the key's newest record.
func (p *pageReader) versions(key []byte) (all bool, err error) {
	floor := p.Checkpoint
	if bytes.Equal(key, p.From.Key) {
		floor = max(floor, p.From.TS)
	}
	var found []*Row // the newest first
	for n := 0; p.at(key); n++ {
		if n == fewRecords {
			return p.manyVersions(key, floor)
		}
		r, above, err := rowAt(p.records, floor)
		if err != nil {
			return false, err
		}
		if !above {
			break
		}
		if r != nil {
			found = append(found, r)
		}
		p.valid = p.records.Next()
	}
	for _, r := range slices.Backward(found) {
		if fits, err := p.add(r); !fits {
			return false, err
		}
	}
	return true, nil
}

// manyVersions is versions for a key with many records. It reads backwards from the oldest one that the feed
// needs. If each page began at the newest one, the backlog of a hot key would take quadratic time.
func (p *pageReader) manyVersions(key []byte, floor uint64) (all bool, err error) {
	it, err := p.snap.NewIterator(engine.Write, engine.IterOptions{Lower: key, Upper: keys.Version(key, floor)})
	if err != nil {
		return false, err
	}
	all = true
	for ok := it.SeekLT(nil); ok && all && err == nil; ok = it.Prev() {
		var r *Row
		if r, _, err = rowAt(it, floor); r != nil {
			all, err = p.add(r)
		}
	}
	return all, cmp.Or(it.Close(), err)
}

// rowAt reports whether an iterator's record is above floor, and returns its row if it is a change.
func rowAt(it engine.Iterator, floor uint64) (r *Row, above bool, err error) {
	key, ts, err := keys.SplitVersion(it.Key())
	if err != nil || ts <= floor {
		return nil, false, err
	}
	w, err := keys.DecodeWrite(it.Value())
	if err != nil || w.Kind != keys.KindPut && w.Kind != keys.KindDelete {
		return nil, true, err
	}
	return &Row{
		Key: bytes.Clone(key), StartTS: w.StartTS, CommitTS: ts, Deleted: w.Kind == keys.KindDelete,
		Value: bytes.Clone(w.Value),
	}, true, nil
}

// add reads the values of a version, and adds it to the page. It returns false after an error, or if the page
// is full and has an earlier version of the key.
func (p *pageReader) add(r *Row) (fits bool, err error) {
	var before *Row
	if n := len(p.page.Rows); n > 0 && bytes.Equal(p.page.Rows[n-1].Key, r.Key) {
		before = p.page.Rows[n-1]
	}
	if before != nil && p.size >= p.Limit {
		return false, nil
	}
	if r.lacksValue() {
		if r.Value, err = p.values.Value(r.Key, r.StartTS, nil); err != nil {
			return false, err
		}
	}
	switch r.HasOld = p.Old; {
	case p.Old && before != nil:
		r.Old = before.Value
	case p.Old:
		if r.Old, _, err = p.values.Get(r.Key, r.CommitTS-1); err != nil {
			return false, err
		}
	}
	p.page.Rows = append(p.page.Rows, r)
	p.size += r.size()
	return true, nil
}
