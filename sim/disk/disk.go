// Package disk (internal) simulates a store's disk: what it keeps when the machine dies, how long it takes,
// how it fails and how full it is.
package disk

import (
	"encoding/binary"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/sim/world"
)

// Disk is a store's disk: the raft log, the data engine, and a directory of snapshots. When the machine dies,
// each of them independently loses unsynced data. Disk also draws the duration of each operation.
type Disk struct {
	// Log contains the raft log, or, if that is in segments, a copy of it. State is the data engine.
	Log, State *memdb.DB
	segments
	Dir  *vfs.MemFS
	Rand *rand.Rand
	faults
	// StalledUntil is the time at which a hanging disk continues.
	StalledUntil world.Time
	// Keep, if not nil, determines how many unsynced writes survive a crash.
	Keep func(n int) int
	// Ledger computes fingerprints of the data engine's content.
	Ledger *Ledger
	// Spoilt is shared by all disks of a cluster.
	Spoilt *Rot
	// OnRecord, if not nil, receives each commit record of a transaction that is written, or, without a value,
	// deleted.
	OnRecord func(key, value []byte)
	// tables are the ranges of bulk loads' tables.
	tables map[string]engine.Range
	// Reshaped is set after a region's state was written.
	Reshaped bool
	// failsStateSyncs is true while the syncs of State fail.
	failsStateSyncs bool
}

// Directory returns the data directory on the disk. It fails if the raft log cannot be opened.
func (d *Disk) Directory() (datadir.Directory, error) {
	log, err := d.openLog(d.Log)
	return datadir.Directory{RaftLog: log, DataEngine: d.State}, err
}

// New returns an empty disk. Its name selects its random numbers.
func New(w *world.World, name string) *Disk {
	return &Disk{
		Log: memdb.New(), State: memdb.New(), Dir: vfs.NewMemFS(), Rand: w.Rand(name + "/disk"),
		segments: newSegments(w.Trace),
		faults:   faults{Slow: 1, flip: -1},
		tables:   make(map[string]engine.Range),
	}
}

// Copy returns a disk with the same data.
func (d *Disk) Copy(w *world.World, name string) *Disk {
	c := New(w, name)
	c.Spoilt, c.tables = d.Spoilt, maps.Clone(d.tables)
	c.Log, c.State, c.Dir, c.Torn = d.Log.Copy(), d.State.Copy(), d.Dir.Copy(), slices.Clone(d.Torn)
	c.segments.fs.MemFS = d.segments.fs.Copy()
	return c
}

// Open opens the disk for a store that starts.
func (d *Disk) Open(p *world.Process, trace *world.Trace) (*raftstore.Disk, error) {
	if d.full {
		d.obstruct()
	}
	snaps, err := snapfile.New(vfs.Dir{FS: snapshotFS{d.Dir, d}, Path: "snap"})
	if err != nil {
		return nil, err
	}
	log, err := d.openLog(&traced{Engine: d.Log, trace: trace, p: p, d: d, name: 'L'})
	if err != nil {
		return nil, err
	}
	d.Ledger = NewLedger(d.State)
	d.Ledger.spoilt = d.Spoilt
	state := &traced{Engine: d.State, trace: trace, p: p, d: d, name: 'S', ledger: d.Ledger}
	return &raftstore.Disk{RaftLog: log, Data: state, Snapshots: snaps}, nil
}

// Crash drops unsynced data: each engine, independently, keeps a random prefix.
func (d *Disk) Crash() {
	keep := d.Keep
	if keep == nil {
		keep = func(n int) int { return d.Rand.IntN(n + 1) }
	}
	d.Log, d.State = d.Log.Crash(keep), d.State.Crash(keep)
	d.failsStateSyncs = false // the new engine has no faults
	d.segments.crash(keep)
	d.Dir.Crash(keep)
}

// Latency returns the duration of a worker's next step.
func (d *Disk) Latency(kind raftstore.WorkerKind, now world.Time) time.Duration {
	var t time.Duration
	switch kind {
	case raftstore.RaftWorker, raftstore.StoreWorker:
		return world.Between(d.Rand, time.Microsecond, 200*time.Microsecond)
	case raftstore.Reporter:
		return world.Between(d.Rand, time.Microsecond, 500*time.Microsecond)
	case raftstore.LogWriter:
		t = world.Between(d.Rand, 200*time.Microsecond, 3*time.Millisecond)
	case raftstore.ApplyWorker:
		t = world.Between(d.Rand, 50*time.Microsecond, 2*time.Millisecond)
	default:
		t = world.Between(d.Rand, 100*time.Microsecond, 10*time.Millisecond)
	}
	t = time.Duration(float64(t) * d.Slow)
	if d.StalledUntil > now {
		t += time.Duration(d.StalledUntil - now)
	}
	return t
}

// traced is an engine whose writes are added to the trace, byte for byte.
type traced struct {
	engine.Engine
	trace *world.Trace
	p     *world.Process
	d     *Disk
	name  byte
	// Ledger, if not nil, receives every write.
	ledger *Ledger
}

// NewBatch implements engine.Engine.
func (t *traced) NewBatch() engine.Batch { return &tracedBatch{Batch: t.Engine.NewBatch(), t: t} }

// Ingest implements engine.Engine. The trace already contains the files' bytes, because it recorded them when
// the files were written.
func (t *traced) Ingest(in engine.Ingestion) error {
	if also, ok := in.Also.(*tracedBatch); ok {
		also.flush(true)
		in.Also = also.Batch
	}
	err := t.Engine.Ingest(in)
	switch {
	case t.ledger == nil:
	case err != nil:
		t.ledger.forget() // the ledger contains Also, which may not be committed
	default:
		for _, cf := range engine.DataCFs {
			t.ledger.recount(cf, in.Replace[cf].Start, in.Replace[cf].End)
		}
	}
	t.d.tore(in.Replace[engine.Default], err != nil)
	return err
}

// Sync implements engine.Engine.
func (t *traced) Sync() error {
	t.trace.Add(world.Disk, t.p, []byte{t.name, 's'})
	return t.Engine.Sync()
}

type tracedBatch struct {
	engine.Batch
	t   *traced
	buf []byte
}

func (b *tracedBatch) note(op byte, cf engine.CF, key, value []byte) {
	b.buf = append(b.buf, op, byte(cf))
	b.buf = binary.AppendUvarint(b.buf, uint64(len(key)))
	b.buf = append(b.buf, key...)
	b.buf = binary.AppendUvarint(b.buf, uint64(len(value)))
	b.buf = append(b.buf, value...)
}

func (b *tracedBatch) Put(cf engine.CF, key, value []byte) {
	b.note('p', cf, key, value)
	if cf == engine.Local && b.t.ledger != nil {
		_, kind, err := keys.DecodeRegionMeta(key)
		b.t.d.Reshaped = b.t.d.Reshaped || err == nil && kind == keys.MetaRegionState
	}
	if cf == engine.Write && b.t.d.OnRecord != nil {
		b.t.d.OnRecord(key, value)
	}
	b.Batch.Put(cf, key, value)
}

func (b *tracedBatch) Delete(cf engine.CF, key []byte) {
	b.note('d', cf, key, nil)
	if cf == engine.Write && b.t.d.OnRecord != nil {
		b.t.d.OnRecord(key, nil)
	}
	b.Batch.Delete(cf, key)
}

func (b *tracedBatch) DeleteRange(cf engine.CF, start, end []byte) {
	b.note('r', cf, start, end)
	b.Batch.DeleteRange(cf, start, end)
}

func (b *tracedBatch) flush(sync bool) {
	if b.t.ledger != nil {
		b.t.ledger.take(b.buf)
	}
	kind := byte('w')
	if sync {
		kind = 'y'
	}
	b.buf = append(b.buf, b.t.name, kind)
	b.t.trace.Add(world.Write, b.t.p, b.buf)
	b.buf = b.buf[:0]
}

func (b *tracedBatch) Commit(sync bool) error {
	b.flush(sync)
	return b.Batch.Commit(sync)
}

func (b *tracedBatch) CommitRepeatable(notes iter.Seq2[[]byte, []byte]) error {
	b.flush(false)
	return b.Batch.(engine.Repeatable).CommitRepeatable(notes)
}

func (b *tracedBatch) Reset() {
	b.buf = b.buf[:0]
	b.Batch.Reset()
}
