package segmentlog

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
)

// segment is one file of the log.
type segment struct {
	name string
	file File
	size int64
	// readers counts the reads in progress. There are no new ones once the segment is not live.
	readers atomic.Int32
	// The following fields describe its present use: its sequence number, its end, and the number of live
	// entries, states and records in it.
	seq  uint64
	end  int64
	life int
	// stream encrypts that use; nil for plaintext.
	stream *encryption.Stream
	// survivors is nil until garbage collection is near, and again when the segment is free.
	survivors *survivors
}

// segments has the files, and the note of the last durable batch.
type segments struct {
	opts    Options
	next    atomic.Uint64 // number for the next file name
	note    noteFile
	dirty   bool // there are writes since the last sync
	noteDue bool // the next sync is the first one of a segment, and includes the note
	sealed  bool // the newest segment is full, because recovery found it
	// ring is nil without io_uring. synced is true if the ring has already made the last batch durable.
	ring   durableWriter
	synced bool

	live  []*segment // oldest first, with consecutive numbers
	freed []*segment // without live data, but named by a durable batch
	idle  []*segment // can be overwritten
	spare *spare     // the segment that a goroutine prepares; nil if there is none
	// loading has the goroutines that load survivors.
	loading sync.WaitGroup
	// target is the size of the next new segment on a disk with room.
	target int64
	// tight is set while the disk is full.
	tight atomic.Bool
	// batches is the number of batches in the newest segment. large is true if those of the last full one were
	// large (largeBatch).
	batches int64
	large   bool

	named     uint64 // the oldest segment that the newest batch names
	retired   uint64 // the newest segment at the last call of Retire
	metrics   Metrics
	shortages atomic.Uint64
}

const suffix = ".seg"

// segmentNumber returns the number in a file's name; false if the file is no segment.
func segmentNumber(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, ok && err == nil
}

func (s *segments) path(name string) string { return path.Join(s.opts.Dir, name) }

// openSegments creates or lists the directory. All segments are idle until recovery finds the live ones.
func openSegments(opts Options) (_ *segments, err error) {
	s := &segments{opts: opts, target: opts.SegmentBytes / smallestPart}
	if err := opts.FS.MakeDir(opts.Dir); err != nil {
		return nil, errors.Trace(err)
	}
	names, err := opts.FS.List(opts.Dir)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = s.close()
		}
	}()
	if s.note.file, err = opts.FS.Open(s.path(noteName)); err != nil {
		return nil, errors.Trace(err)
	}
	for _, name := range names {
		number, ok := segmentNumber(name)
		if !ok {
			continue
		}
		s.next.Store(max(s.next.Load(), number+1))
		seg := &segment{name: name}
		if seg.file, err = opts.FS.Open(s.path(name)); err != nil {
			return nil, errors.Trace(err)
		}
		s.idle = append(s.idle, seg)
		if seg.size, err = seg.file.Size(); err != nil {
			return nil, errors.Trace(err)
		}
	}
	return s, errors.Trace(opts.FS.SyncDir(opts.Dir))
}

// segment returns the live segment with this number; nil if there is none.
func (s *segments) segment(seq uint32) *segment {
	if len(s.live) == 0 || uint64(seq) < s.live[0].seq {
		return nil
	}
	return s.live[uint64(seq)-s.live[0].seq]
}

// full reports whether n bytes need a new segment.
func (s *segments) full(n int64) bool {
	if len(s.live) == 0 || s.sealed {
		return true
	}
	seg := s.live[len(s.live)-1]
	return seg.end+n > seg.size
}

// following returns the next segment, with room for n bytes. live is the size of the live data.
func (s *segments) following(n, live int64) (*segment, error) {
	seq := uint64(1)
	if len(s.live) > 0 {
		last := s.live[len(s.live)-1]
		seq = last.seq + 1
		if s.dirty { // otherwise a crash could lose earlier batches and keep later ones
			if err := s.syncSegment(last); err != nil {
				return nil, err
			}
		}
		if !s.sealed {
			s.grow(live)
			s.large = last.end >= s.batches*s.largeBatch()
		}
	}
	seg, err := s.fresh(n)
	if err != nil {
		return nil, err
	}
	seg.seq, seg.end, seg.life, s.batches = seq, 0, 0, 0
	s.noteDue = true
	return seg, nil
}

// write appends a padded batch of n bytes with this header. If sync is true, a call of sync follows.
func (s *segments) write(seg *segment, padded []byte, n int64, h header, sync bool) (err error) {
	// The ring syncs only its own batch, so it cannot follow one that is not durable.
	if s.ring != nil && sync && !s.dirty && len(padded) <= maxDurableWrite {
		err = s.writeDurably(seg, padded, h.number)
	}
	if err == nil && !s.synced {
		err = s.writeAt(seg, padded, seg.end)
	}
	if err != nil {
		return errors.Annotatef(err, "write %s", seg.name)
	}
	s.metrics.WrittenBytes += uint64(n)
	s.batches++
	seg.end, s.dirty, s.named = seg.end+n, true, h.oldest
	return nil
}

func (s *segments) writeDurably(seg *segment, padded []byte, number uint64) (err error) {
	defer s.warnIfSlow("slow sync of the log", seg, time.Now())
	if s.synced, err = s.ring.writeDurably(seg.file, padded, seg.end, s.note.file, encodeNote(number)); s.synced {
		s.metrics.Syncs++
	}
	return err
}

func (s *segments) writeAt(seg *segment, padded []byte, at int64) error {
	defer s.warnIfSlow("slow write of the log", seg, time.Now())
	_, err := seg.file.WriteAt(padded, at)
	for tries := 0; s.hasRoomNow(err, tries); tries++ { // a file system that copies on write needs space
		_, err = seg.file.WriteAt(padded, at)
	}
	return err
}

// slowDisk is the duration from which a write or a sync is logged.
const slowDisk = time.Second

func (s *segments) warnIfSlow(message string, seg *segment, begin time.Time) {
	if took := time.Since(begin); took > slowDisk {
		s.opts.Logger.Warn(message, zap.String("file", s.path(seg.name)), zap.Duration("took", took))
	}
}

func (s *segments) syncSegment(seg *segment) error {
	defer s.warnIfSlow("slow sync of the log", seg, time.Now())
	if err := seg.file.Sync(); err != nil {
		return errors.Annotatef(err, "sync %s", seg.name)
	}
	s.metrics.Syncs++
	return nil
}

// sync makes everything up to the batch with this number durable.
func (s *segments) sync(number uint64, live int64) error {
	if !s.dirty {
		return nil
	}
	if !s.synced {
		if err := s.syncAndNote(number); err != nil {
			return err
		}
	}
	if s.noteDue {
		if err := s.note.sync(); err != nil {
			return err
		}
	}
	s.dirty, s.synced, s.noteDue = false, false, false
	s.release(live)
	return nil
}

func (s *segments) syncAndNote(number uint64) error {
	if err := s.syncSegment(s.live[len(s.live)-1]); err != nil {
		return err
	}
	err := s.note.write(number)
	for tries := 0; s.hasRoomNow(err, tries); tries++ {
		err = s.note.write(number)
	}
	return errors.Annotate(err, "note what is durable")
}

// free removes segments without live data from the list. They can be overwritten only after a batch that no
// longer names them is durable: the caller has just written one that still names the oldest.
func (s *segments) free() {
	for len(s.live) > 1 && s.live[0].life == 0 {
		s.live[0].survivors = nil
		s.freed, s.live = append(s.freed, s.live[0]), s.live[1:]
	}
}

// release makes freed segments available after a sync of the newest batch.
func (s *segments) release(live int64) {
	for len(s.freed) > 0 && s.freed[0].seq < s.named && s.freed[0].readers.Load() == 0 {
		if s.stale(s.freed[0]) {
			s.remove(s.freed[0])
		} else {
			s.idle = append(s.idle, s.freed[0])
		}
		s.freed = s.freed[1:]
	}
	s.trim(live)
}

// remove deletes a segment that nothing needs. If that fails, the file does no harm, and the next start
// deletes it.
func (s *segments) remove(seg *segment) {
	_ = seg.file.Close()
	_ = s.opts.FS.Remove(s.path(seg.name))
}

// zeroPiece is the number of zeros in a new segment between two syncs. A sync of the whole segment would
// occupy the disk for so long that the writes of all regions wait.
const zeroPiece = 256 << 10

// largeBatch returns the average size of batches from which new segments get no zeros: 64 KiB by default.
// Zeros double the bytes that are written, and for such batches that costs more than making the file's length
// durable in each sync.
func (s *segments) largeBatch() int64 { return s.opts.SegmentBytes / 512 }

// create makes a segment, durably. With zeros, its syncs are cheaper. If enough is not zero, a writer waits
// for the segment, and it ends as soon as it has that many bytes.
func (s *segments) create(size int64, withZeros bool, enough *atomic.Int64) (*segment, error) {
	seg := &segment{name: fmt.Sprintf("%012d%s", s.next.Add(1)-1, suffix)}
	var err error
	if seg.file, err = s.open(s.path(seg.name)); err != nil {
		return nil, errors.Annotatef(err, "create %s", seg.name)
	}
	if withZeros {
		for at := int64(0); at < size && err == nil; at += zeroPiece {
			end := min(at+zeroPiece, size)
			if _, err = seg.file.WriteAt(zeros[:end-at], at); err == nil {
				err = seg.file.Sync()
			}
			if least := enough.Load(); least > 0 && end >= least {
				size = end
			}
		}
	}
	seg.size = size
	if err == nil {
		err = s.opts.FS.SyncDir(s.opts.Dir)
	}
	if err != nil {
		s.remove(seg)
		return nil, errors.Annotatef(err, "create %s", seg.name)
	}
	return seg, nil
}

func (s *segments) close() error {
	s.loading.Wait()
	if s.spare != nil {
		if ready := s.spare.soon(1); ready.err == nil {
			s.idle = append(s.idle, ready.seg)
		}
		s.spare = nil
	}
	if s.ring != nil {
		_ = s.ring.close() // it has no data
		s.ring = nil
	}
	var err error
	if s.note.file != nil {
		err = s.note.file.Close()
	}
	for _, seg := range slices.Concat(s.live, s.freed, s.idle) {
		if seg.file != nil {
			if e := seg.file.Close(); err == nil {
				err = e
			}
		}
	}
	return errors.Trace(err)
}
