// Package segmentlog (internal) stores the raft log of all groups in files of its own, called segments.
// docs/reference/formats.md describes the format, and docs/internals/storage.md the recovery.
//
// The log is a sequence of segments. They are filled with zeros at first, and overwritten once nothing in
// them is needed, so that a sync does not have to make a new file length or new extents durable. Only while
// batches are large do new segments get no zeros (largeBatch). A Write appends one batch to the newest
// segment, with one write and at most one sync. The index of entries is in memory.
//
// The order of Write: encode (first the data that garbage collection moves, then the updates) → room in the
// newest segment, or a new one → one write, padded to the end of the page so that the kernel never has to
// read a page first → the index applies the batch → segments without live data are freed → sync. With
// io_uring, the write of a small batch includes its sync (ring_linux.go).
//
// Garbage collection begins with the oldest segment: it copies the live data into the batches of later
// Writes, a little each time, without a sync of its own. Because the oldest segment is always freed first, a
// record that removes others (a compaction, a replaced part of a log, a destroyed region) is never dropped
// before them. Every batch names the oldest segment that is still needed. A segment is overwritten only after
// a batch that does not need it is durable. If no Writes follow, Collect writes such batches (idle.go).
//
// Recovery finds the newest segment, reads from its last batch which segment is the oldest, and applies all
// batches between, in order. The log ends at the first incomplete batch. S22: that batch is damaged, and no
// torn tail, if a batch behind it or a file of its own shows that it was synced (damage.go). New batches are
// written to a new segment, never after a torn batch.
//
// The records of the data directory (its identity, its starts, the kind of data and the safe point) are in
// the same batches. So a store that has lost its log has lost its identity too, and does not start without
// its votes (S19); a copy of the directory lacks the same starts as it lacks entries; and records survive a
// power failure for the same reasons as votes do.
package segmentlog

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// Options configure a log. Only Dir is required.
type Options struct {
	// Dir is the log's directory; Open creates it if necessary. Only one process may use it: a store locks its
	// data engine before it opens the log.
	Dir string
	// FS is the file system; default OS.
	FS FS
	// SegmentBytes is the size of the largest segments, a multiple of 128 KiB; default 32 MiB.
	SegmentBytes int64
	// InCaller makes Write prepare new segments and load old ones itself. Otherwise goroutines do that early.
	InCaller bool
	// IOUring makes the log write and sync small batches through Linux's io_uring, if the system allows it.
	IOUring bool
	// MakeRoom, if not nil, is called when the disk is full. It frees space and reports whether there is some.
	MakeRoom func() bool
	// Salt, if not 0, replaces the random salt of a new log, so that a simulation writes the same bytes again.
	Salt uint32
	// Keys encrypt the log; nil means plaintext. Only the age of the current data key may change while it is
	// open.
	Keys *encryption.Keys
	// Logger may be nil.
	Logger *zap.Logger
}

func (o Options) fs() FS {
	if o.FS == nil {
		return OS{}
	}
	return o.FS
}

// maxKeptBatch is the size in bytes up to which a batch's buffer is kept for the next Write.
const maxKeptBatch = 16 << 20

// Log implements logstore.Log.
type Log struct {
	segments *segments

	writing    sync.Mutex // held by Write, PutRecord and Sync
	batch      []byte
	ciphertext []byte // of the batch
	aligned    []byte // holds the ciphertext for a direct write
	begun      int    // size of the batch without updates
	stamp      stamp  // for the next batch
	// proposed is the size of the last batch's updates, as an estimate for the next one.
	proposed int
	number   uint64 // number of the last batch
	fault    error  // the first failure, after which the log accepts nothing
	collect  collector

	mu      sync.RWMutex // guards index, metrics, and which segments are live
	index   index
	metrics Metrics
}

var _ logstore.Log = (*Log)(nil)

// Open recovers the log in opts.Dir, or creates one. If synced data is damaged, the error is a
// *logstore.CorruptError.
func Open(opts Options) (*Log, error) {
	opts.FS = opts.fs()
	if opts.SegmentBytes == 0 {
		opts.SegmentBytes = 32 << 20
	}
	if opts.Logger == nil {
		opts.Logger = zap.NewNop()
	}
	if opts.SegmentBytes%(smallestPart*pageSize) != 0 {
		return nil, errors.Errorf("segments of %d bytes: they must be a multiple of %d", opts.SegmentBytes,
			smallestPart*pageSize)
	}
	l := &Log{index: newIndex()}
	segments, err := openSegments(opts)
	if err != nil {
		return nil, errors.Annotatef(err, "open the raft log in %s", opts.Dir)
	}
	l.segments = segments
	if err := l.recover(); err != nil {
		_ = segments.close()
		return nil, errors.Annotatef(err, "open the raft log in %s", opts.Dir)
	}
	l.stamp = stamp{salt: cmp.Or(l.stamp.salt, uint64(opts.Salt), uint64(rand.Uint32()|1<<31)), synced: l.number}
	if opts.IOUring {
		opts.Logger.Info("the raft log tries io_uring: if a seccomp filter kills the process now, set raftstore.io-uring = false")
		if segments.ring, err = openRing(); err != nil {
			opts.Logger.Info("io_uring is not available, so writes take more CPU time", zap.String("reason", err.Error()))
		}
	}
	segments.prepare()
	l.measure()
	return l, nil
}

// Close implements logstore.Log. It syncs all writes.
func (l *Log) Close() error {
	err := l.Sync()
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.fault == nil {
		err = l.segments.note.sync()
		l.fault = errors.New("the raft log is closed")
	}
	if e := l.segments.close(); err == nil {
		err = e
	}
	return errors.Trace(err)
}

// Sync implements logstore.Log.
func (l *Log) Sync() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.fault == nil {
		l.sync()
		l.measure()
	}
	return l.fault
}

func (l *Log) sync() {
	l.fault = errors.Annotate(l.segments.sync(l.number, l.index.bytes), "sync the raft log")
	l.stamp.synced = l.number // after a failure there is no next batch
}

// Write implements logstore.Log.
func (l *Log) Write(updates []logstore.Update) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.fault != nil {
		return l.fault
	}
	sync := false
	for i := range updates {
		if err := updates[i].Check(); err != nil {
			return err
		}
		sync = sync || updates[i].Sync
	}
	if err := l.encode(updates); err != nil {
		return err
	}
	return l.commit(sync)
}

// Record implements logstore.Log.
func (l *Log) Record(key []byte) ([]byte, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if r := l.index.records[string(key)]; r != nil {
		return slices.Clone(r.value), nil
	}
	return nil, nil
}

// PutRecord implements logstore.Log.
func (l *Log) PutRecord(key, value []byte) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.fault != nil {
		return l.fault
	}
	l.begin()
	l.addRecord(key, value)
	return l.commit(true)
}

// commit writes the encoded batch, and syncs it if necessary.
func (l *Log) commit(sync bool) error {
	if len(l.batch) > l.begun {
		l.fault = errors.Annotate(l.append(sync), "write the raft log")
	}
	if l.fault == nil && sync {
		l.sync()
	}
	if cap(l.batch) > maxKeptBatch {
		l.batch, l.ciphertext, l.aligned = nil, nil, nil
	}
	l.measure()
	return l.fault
}

// encode fills the batch. After an *UpdateError it is empty.
func (l *Log) encode(updates []logstore.Update) error {
	l.begin()
	if l.fault = l.addMoves(2*l.proposed + l.segments.leastMoved()); l.fault != nil {
		return l.fault
	}
	moved := len(l.batch)
	for i := range updates {
		if err := l.addUpdate(&updates[i]); err != nil {
			l.collect.regions = nil // the moves were not written
			l.begin()
			return err
		}
	}
	l.proposed = len(l.batch) - moved
	return nil
}

// append writes the batch at the end of the log, and applies it to the index.
func (l *Log) append(sync bool) error {
	s, size := l.segments, int64(len(l.batch))
	if s.full(size) {
		stream := l.beginStream()
		size = int64(len(l.batch))
		seg, err := s.following(size, l.index.bytes)
		if err != nil {
			return err
		}
		seg.stream = stream
		l.mu.Lock()
		s.live, s.sealed = append(s.live, seg), false
		l.mu.Unlock()
	}
	l.number++
	seg := s.live[len(s.live)-1]
	h := header{seq: seg.seq, number: l.number, oldest: s.live[0].seq}
	at, stored := seg.end, &l.batch
	if seg.stream != nil {
		stored = l.encrypt(seg)
	}
	seal(*stored, h)
	*stored = pad(*stored, at)
	if err := s.write(seg, *stored, size, h, sync); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.index.take(s, seg, at, l.batch[headerSize:size]); err != nil {
		panic(fmt.Sprintf("batch %d, just encoded, cannot be read: %v", l.number, err))
	}
	s.free()
	return nil
}

// Metrics has a log's counters since it was opened, and its present size.
type Metrics struct {
	// WrittenBytes is the size of all batches, and MovedBytes the part of it that was copied from old segments.
	WrittenBytes, MovedBytes uint64
	Syncs                    uint64
	// Shortages counts files that could not be opened at once, because file descriptors were missing.
	Shortages uint64
	// MadeBytes is the size of new segments. Recycled counts segments that were overwritten.
	MadeBytes, Recycled uint64
	// LiveBytes is the size of what is needed, and DiskBytes that of all segments. NextBytes is the size of the
	// segment that the log will need next.
	LiveBytes, DiskBytes, NextBytes uint64
}

// Metrics returns the counters. It does not wait for a write or sync in progress.
func (l *Log) Metrics() Metrics {
	l.mu.RLock()
	defer l.mu.RUnlock()
	m := l.metrics
	m.Shortages = l.segments.shortages.Load()
	return m
}

// measure makes the present counters visible to Metrics.
func (l *Log) measure() {
	s := l.segments
	m := s.metrics
	m.MovedBytes, m.LiveBytes, m.NextBytes = l.collect.moved, uint64(l.index.bytes), uint64(s.nextSize())
	m.DiskBytes = uint64(total(s.live) + total(s.freed) + total(s.idle))
	if s.spare != nil {
		m.DiskBytes += uint64(s.spare.size)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.metrics = m
}
