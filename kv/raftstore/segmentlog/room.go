package segmentlog

import (
	"errors"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/shoal-kv/shoal/internal/files"
)

// How much of the disk the log uses. The first segments are small, and each one that fills up makes the next
// one twice as large. Large segments are for much live data only: garbage collection begins when three
// segments are in use besides twice the live data, and the idle ones need space too.

const (
	// smallestPart is the part of Options.SegmentBytes that the first segment has.
	smallestPart = 32
	// usualPart is the part of Options.SegmentBytes to which segments grow if there are few live data.
	usualPart = 4
)

// largest returns the size of the largest segments for this size of the live data.
func (s *segments) largest(live int64) int64 {
	size := s.opts.SegmentBytes / usualPart
	for size < s.opts.SegmentBytes && size < live/4 {
		size *= 2
	}
	return size
}

// grow chooses the size of the next segment after one was filled.
func (s *segments) grow(live int64) { s.target = min(2*s.target, s.largest(live)) }

// nextSize returns the size of the next new segment.
func (s *segments) nextSize() int64 {
	if s.tight.Load() {
		return s.opts.SegmentBytes / smallestPart
	}
	return s.target
}

func total(list []*segment) (size int64) {
	for _, seg := range list {
		size += seg.size
	}
	return size
}

// wasteful reports whether garbage collection must free the oldest segment.
func (s *segments) wasteful(live int64) bool {
	return len(s.live) > 1 && (s.excess(live) > 0 || s.anyStale() && !s.tight.Load())
}

// excess returns by how many bytes the live segments are larger than they may be.
func (s *segments) excess(live int64) int64 {
	size := s.largest(live)
	if !s.tight.Load() { // on a full disk only Collect, which knows the room, copies more
		size = min(size, s.target)
	}
	return total(s.live) - 2*live - 3*size
}

// leastMoved is the number of bytes that garbage collection may add even to a small batch.
func (s *segments) leastMoved() int { return int(min(64<<10, s.target/4)) }

// trim deletes idle segments if they are too many, or much larger or smaller than the next ones.
func (s *segments) trim(live int64) {
	size, room := min(s.target, s.largest(live)), max(s.opts.SegmentBytes, live)
	if s.spare != nil {
		room -= s.spare.size
	}
	if s.tight.Load() {
		room = 0
	}
	s.idle = slices.DeleteFunc(s.idle, func(seg *segment) bool {
		useless := seg.size < size/2 || seg.size > 2*size || seg.size > room
		if useless {
			s.remove(seg)
		} else {
			room -= seg.size
		}
		return useless
	})
}

// spare is a segment that a goroutine prepares.
type spare struct {
	done chan prepared
	size int64
	// enough is the size that a waiting writer needs; 0 if none waits.
	enough atomic.Int64
}

type prepared struct {
	seg *segment
	err error
}

// soon waits for a segment of at least n bytes. On a busy disk, preparing a whole one takes longer than
// filling the one before, and all writes of the store would wait for it.
func (s *spare) soon(n int64) prepared {
	s.enough.Store(n)
	return <-s.done
}

// prepare begins to prepare the next segment, unless one is idle.
func (s *segments) prepare() {
	if s.opts.InCaller || s.spare != nil || len(s.idle) > 0 {
		return
	}
	next, withZeros := &spare{done: make(chan prepared, 1), size: s.nextSize()}, !s.large
	s.spare = next
	go func() {
		seg, err := s.create(next.size, withZeros, &next.enough)
		next.done <- prepared{seg, err}
	}()
}

// fresh returns an unused segment with room for n bytes.
func (s *segments) fresh(n int64) (*segment, error) {
	defer s.prepare()
	if s.spare != nil && len(s.idle) == 0 {
		least := max(n, s.opts.SegmentBytes/smallestPart)
		if ready := s.spare.soon(least); ready.err == nil { // otherwise create fails too, or finds space
			s.idle = append(s.idle, ready.seg)
			s.metrics.MadeBytes += uint64(ready.seg.size)
		}
		s.spare = nil
	}
	if i := slices.IndexFunc(s.idle, func(seg *segment) bool { return seg.size >= n }); i >= 0 {
		seg := s.idle[i]
		s.idle = slices.Delete(s.idle, i, i+1)
		if seg.seq > 0 {
			s.metrics.Recycled++
		}
		return seg, nil
	}
	seg, err := s.createWithRoom(n)
	if err == nil {
		s.metrics.MadeBytes += uint64(seg.size)
	}
	return seg, err
}

// createWithRoom creates a segment for a batch of n bytes and more. On a full disk the segment has only room
// for this batch, so that the store can still delete log and data.
func (s *segments) createWithRoom(n int64) (*segment, error) {
	least := (n + pageSize - 1) / pageSize * pageSize
	size := max(least, s.nextSize())
	withZeros := size > least && !s.large
	seg, err := s.create(size, withZeros, &atomic.Int64{})
	for tries := 0; s.hasRoomNow(err, tries); tries++ {
		seg, err = s.create(size, withZeros, &atomic.Int64{})
	}
	if files.IsFull(err) && size > least {
		seg, err = s.create(least, false, &atomic.Int64{})
	}
	return seg, err
}

// maxRoomTries limits the repetitions of one write, because other writes may use the freed space.
const maxRoomTries = 3

// hasRoomNow reports whether a change failed for lack of space and space was freed since. Unlike a failed
// sync, such a change may be repeated, because it had no effect or a part of it.
func (s *segments) hasRoomNow(err error, tries int) bool {
	return files.IsFull(err) && tries < maxRoomTries && s.opts.MakeRoom != nil && s.opts.MakeRoom()
}

// descriptorPause is the delay between two attempts to open a file.
const descriptorPause = 20 * time.Millisecond

// open opens a file. If the process has no file descriptor left, it waits for one: a lack of descriptors
// loses no data and ends by itself.
func (s *segments) open(name string) (File, error) {
	for {
		file, err := s.opts.FS.Open(name)
		if !lacksDescriptors(err) {
			return file, err
		}
		s.shortages.Add(1)
		time.Sleep(descriptorPause)
	}
}

func lacksDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
