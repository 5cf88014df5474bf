package raftkv

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/fair"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// The tables on this store that are not ingested yet. kv/raftstore/machine/op_ingest.go describes the whole
// operation. A client may die between writing its tables and ingesting them, so their total size is limited,
// and unused ones are removed:
//
//   - A table is obsolete as soon as its region has a later epoch, or has left the store.
//   - A table of the present epoch is removed when it is old, and when all entries that the log had at that
//     time are applied: one of them may add the table. If a later entry adds it, the table is missing, and a
//     snapshot replaces the peer's data.
//   - A leader ingests only tables that are much younger. So when an entry adds a table, all peers normally
//     have it, and the leader keeps its own until it has applied the entry.

const (
	// maxTable limits a table, maxWaitingTables all tables of the store, in bytes.
	maxTable, maxWaitingTables = 1 << 30, 32 << 30
	// defaultTableAge is the age at which a table counts as unused. Leaders ingest only tables of up to half
	// that age. A client ingests them as soon as all stores have them, which takes seconds.
	defaultTableAge = machine.Instant(10 * time.Minute)
)

// waitingTables records when each table was first seen. After a restart the age of all tables starts at 0.
type waitingTables struct {
	age  machine.Instant
	mu   sync.Mutex
	seen map[string]*waitingTable
}

// waitingTable is what the store records of a table.
type waitingTable struct {
	since machine.Instant // when it was first seen
	// logEnd is the last index of the region's log at the time when the table was first found to be old, or 0.
	logEnd uint64
}

// ForgetTables sets the age from which a table counts as unused. Call it before the first request.
func (s *Storage) ForgetTables(after machine.Instant) { s.waiting.age = after }

var _ storage.Loader = (*Storage)(nil)

func (s *Storage) importer() (engine.Importer, error) {
	im, ok := s.state.(engine.Importer)
	if !ok {
		return nil, errors.Errorf("the engine %T takes no tables", s.state)
	}
	return im, nil
}

// TableLimitError rejects a table that is too large.
type TableLimitError struct{ Limit uint64 }

func (e *TableLimitError) Error() string {
	return fmt.Sprintf("a bulk load writes more than %d bytes to one region at once: divide it", e.Limit)
}

// UnsortedError rejects rows whose keys do not ascend.
type UnsortedError struct{ Before, Key []byte }

func (e *UnsortedError) Error() string {
	return fmt.Sprintf("a bulk load takes sorted rows without duplicates: %v follows %v",
		userdata.Key(e.Key), userdata.Key(e.Before))
}

// WriteTables implements storage.Loader.
func (s *Storage) WriteTables(at storage.Target, id []byte) (storage.TableWriter, error) {
	im, err := s.importer()
	if err != nil {
		return nil, err
	}
	r, err := s.regionAt(at)
	if err == nil {
		err = s.checkTableRoom(im, at.RegionID)
	}
	if err != nil {
		return nil, err
	}
	return &tableWriter{s: s, im: im, region: r, id: bytes.Clone(id)}, nil
}

// regionAt returns the region of a peer on this store, if it has exactly the epoch of the target.
func (s *Storage) regionAt(at storage.Target) (*metapb.Region, error) {
	v := s.router.View(at.RegionID)
	switch {
	case at.StoreID != 0 && at.StoreID != s.storeID:
		return nil, &region.StoreNotMatchError{Requested: at.StoreID, Actual: s.storeID}
	case v == nil || v.Gone:
		return nil, &region.NotFoundError{RegionID: at.RegionID}
	case at.PeerID != 0 && at.PeerID != v.PeerID:
		return nil, &region.MismatchPeerIDError{Requested: at.PeerID, Actual: v.PeerID}
	case !v.Initialized:
		return nil, &region.NotInitializedError{RegionID: at.RegionID}
	case !region.SameEpoch(at.Epoch, v.Region.RegionEpoch):
		return nil, region.EpochNotMatch(v.Region, v.Siblings)
	}
	return v.Region, nil
}

func (s *Storage) checkDisk(regionID uint64) error {
	if s.router.Full() {
		return &region.DiskFullError{RegionID: regionID, StoreIDs: []uint64{s.storeID}}
	}
	return nil
}

func (s *Storage) checkTableRoom(im engine.Importer, regionID uint64) error {
	if err := s.checkDisk(regionID); err != nil {
		return err
	}
	waiting, err := im.Tables()
	if err != nil {
		return err
	}
	spaceOfTable := func(name string) keyspace.Space {
		n, _ := parseTableName(name) // a foreign name has no region
		return s.spaceOf(n.region)
	}
	if !hasTableRoom(waiting, s.spaceOf(regionID), spaceOfTable) {
		return &region.ServerIsBusyError{Reason: fmt.Sprintf(
			"store %d has too many bytes of tables that no bulk load has ingested yet; the limit is %d", s.storeID,
			uint64(maxWaitingTables))}
	}
	return nil
}

// spaceOf returns the keyspace of a region. In a cluster without keyspaces, a start key may look like one;
// that region then only has a share of its own.
func (s *Storage) spaceOf(regionID uint64) keyspace.Space {
	if v := s.router.View(regionID); v != nil {
		return keyspace.SpaceOf(v.Region.GetStartKey(), true)
	}
	return keyspace.NoSpace
}

// hasTableRoom reports whether a keyspace may add to the waiting tables.
func hasTableRoom(waiting []engine.TableInfo, space keyspace.Space, spaceOf func(table string) keyspace.Space) bool {
	total, sizes := int64(0), make(map[keyspace.Space]int64)
	for _, t := range waiting {
		total += int64(t.Size)
		sizes[spaceOf(t.Name)] += int64(t.Size)
	}
	return fair.Allows(maxWaitingTables, total, sizes[space], len(sizes))
}

// tableWriter writes the tables of one ingest, one for each column family.
type tableWriter struct {
	s      *Storage
	im     engine.Importer
	region *metapb.Region
	id     []byte
	tables [engine.NumCFs]*openTable
	head   []byte
}

type openTable struct {
	about storage.Table
	file  engine.Table
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Add implements storage.TableWriter.
func (w *tableWriter) Add(m storage.Modify) error {
	if err := w.s.checkDisk(w.region.Id); err != nil { // the disk may have become full since the beginning
		return err
	}
	t, err := w.tableFor(m)
	if err != nil {
		return err
	}
	w.head = binary.AppendUvarint(append(w.head[:0], byte(ops[m.Op])), uint64(len(m.Key)))
	about := &t.about
	about.Sum = crc32.Update(crc32.Update(crc32.Update(about.Sum, castagnoli, w.head), castagnoli, m.Key), castagnoli,
		m.Value)
	about.Last = append(about.Last[:0], m.Key...)
	about.Keys++
	if about.Bytes += uint64(len(m.Key) + len(m.Value)); about.Bytes > maxTable {
		return &TableLimitError{maxTable}
	}
	if m.Op == storage.Delete {
		return t.file.Delete(m.Key)
	}
	return t.file.Put(m.Key, m.Value)
}

// tableFor returns the table for a write, which must follow the earlier ones and lie in the region.
func (w *tableWriter) tableFor(m storage.Modify) (*openTable, error) {
	t := w.tables[m.CF]
	switch {
	case m.Op != storage.Put && m.Op != storage.Delete:
		return nil, errors.Errorf("a table with a write of kind %d", m.Op)
	case !region.Contains(w.region, m.Key):
		return nil, &region.KeyNotInRegionError{Key: m.Key, Region: w.region}
	case t == nil:
		file, err := w.im.NewTable(m.CF)
		if err != nil {
			return nil, err
		}
		t = &openTable{storage.Table{CF: m.CF, ID: w.id, First: bytes.Clone(m.Key)}, file}
		w.tables[m.CF] = t
	case bytes.Compare(m.Key, t.about.Last) <= 0:
		return nil, &UnsortedError{bytes.Clone(t.about.Last), bytes.Clone(m.Key)}
	}
	return t, nil
}

// Finish implements storage.TableWriter.
func (w *tableWriter) Finish() (finished []storage.Table, err error) {
	defer w.Discard()
	for cf, t := range w.tables {
		if t == nil {
			continue
		}
		name := nameOf(w.region, &t.about)
		w.s.waiting.note(name, w.s.clock())
		if err := t.file.Finish(name); err != nil {
			return nil, errors.Annotatef(err, "table of column family %s", engine.CF(cf))
		}
		finished = append(finished, t.about)
	}
	return finished, nil
}

// Discard implements storage.TableWriter. CollectTables removes the finished tables of a failed ingest later.
func (w *tableWriter) Discard() {
	for cf, t := range w.tables {
		if t != nil {
			t.file.Discard()
			w.tables[cf] = nil
		}
	}
}

// Ingest implements storage.Loader.
func (s *Storage) Ingest(ctx context.Context, at storage.Target, tables []storage.Table, done func(error)) {
	done = s.measuredWrite(done)
	added, err := s.checkIngest(ctx, at, tables)
	if err != nil {
		done(err)
		return
	}
	s.router.Admin(&machine.AdminRequest{
		RegionID: at.RegionID, Epoch: at.Epoch, Op: machine.Ingest{Tables: added}, Done: done,
	})
}

func (s *Storage) checkIngest(ctx context.Context, at storage.Target, tables []storage.Table) ([]entry.Table, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if _, err := s.view(at, false); err != nil {
		return nil, err
	}
	r, err := s.regionAt(at)
	if err != nil {
		return nil, err
	}
	im, err := s.importer()
	if err != nil {
		return nil, err
	}
	there, err := im.Tables()
	if err != nil {
		return nil, err
	}
	if len(tables) == 0 {
		return nil, errors.New("an ingest without a table")
	}
	var added []entry.Table
	var families [engine.NumCFs]bool
	for i := range tables {
		t, name := &tables[i], nameOf(r, &tables[i])
		switch {
		case families[t.CF]:
			return nil, errors.Errorf("two tables of column family %s: ingest one after the other", t.CF)
		case !slices.ContainsFunc(there, func(t engine.TableInfo) bool { return t.Name == name }),
			s.clock()-s.waiting.note(name, s.clock()) > s.waiting.age/2:
			return nil, &region.ServerIsBusyError{Reason: fmt.Sprintf(
				"store %d does not have table %s, or has it for long: write the rows again", s.storeID, name)}
		}
		families[t.CF] = true
		added = append(added, entry.Table{Name: name, Keys: t.Keys, Bytes: t.Bytes})
	}
	return added, nil
}

// note returns when a table was first seen.
func (w *waitingTables) note(name string, now machine.Instant) machine.Instant {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.find(name, now).since
}

func (w *waitingTables) find(name string, now machine.Instant) *waitingTable {
	if w.seen == nil {
		w.seen = make(map[string]*waitingTable)
	}
	t := w.seen[name]
	if t == nil {
		t = &waitingTable{since: now}
		w.seen[name] = t
	}
	return t
}

// retain deletes the records of tables that no longer exist.
func (w *waitingTables) retain(there []engine.TableInfo) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.seen
	w.seen = make(map[string]*waitingTable)
	for _, t := range there {
		if known := before[t.Name]; known != nil {
			w.seen[t.Name] = known
		}
	}
}

// CollectTables removes the tables that can no longer be ingested, and unused ones. Call it regularly.
func (s *Storage) CollectTables() error {
	im, ok := s.state.(engine.Importer)
	if !ok {
		return nil // the engine never had any tables
	}
	there, err := im.Tables()
	if err != nil {
		return err
	}
	var doomed []string
	for _, t := range there {
		if s.isForgotten(t.Name) {
			doomed = append(doomed, t.Name)
		}
	}
	s.waiting.retain(there)
	return im.RemoveTables(doomed)
}

func (s *Storage) isForgotten(name string) bool {
	var v *machine.RegionView
	n, err := parseTableName(name)
	if err == nil {
		if s.hasLeft(n.region) {
			return true
		}
		v = s.router.View(n.region)
	}
	return s.waiting.isForgotten(name, n, v, s.clock())
}

// hasLeft reports whether the store no longer has a region's data. The views cannot show that: a region that
// is being merged counts as gone, but may still have to apply entries.
func (s *Storage) hasLeft(regionID uint64) bool {
	snap := s.state.NewSnapshot()
	defer func() { _ = snap.Close() }() // only read from
	state, err := snap.Get(engine.Local, keys.ApplyState(regionID))
	return err == nil && state == nil
}

// isForgotten reports whether a table can be removed. v is the view of its region.
func (w *waitingTables) isForgotten(name string, n tableName, v *machine.RegionView, now machine.Instant) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := w.find(name, now)
	old := now-t.since > w.age
	if v == nil || v.Gone || !v.Initialized {
		return old
	}
	epoch := v.Region.RegionEpoch
	if epoch.GetVersion() > n.version || epoch.GetConfVer() > n.confVer {
		return true
	}
	if old && t.logEnd == 0 { // set once: the log of a busy region always has entries that are not applied
		t.logEnd = v.Log.Last
	}
	return old && v.Log.Applied >= min(t.logEnd, v.Log.Last)
}
