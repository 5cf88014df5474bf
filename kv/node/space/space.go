// Package space (internal) measures a store's disk, and keeps the placeholder of its reserve: a file without
// content that occupies disk blocks. The store removes this file when a write of the engines finds no space,
// or when it starts on a full disk, and creates it again when there is enough space. If a store has little
// data, the file is smaller, because a start and a compaction need no more space than the data. Package
// diskspace decides who may use the reserve.
package space

import (
	"sync"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/raftstore/diskspace"
)

// Disk is the disk that holds a store's data.
type Disk interface {
	// Size returns the disk's capacity and its free space.
	Size() (capacity, free uint64, err error)
	// Held returns the placeholder's size, or 0 if there is none.
	Held() uint64
	// Hold sets the placeholder's size, in allocated disk blocks; 0 removes it.
	Hold(bytes uint64) error
}

// maxShare limits the reserve to 1/maxShare of the disk.
const maxShare = 10

// Reserve manages the reserve of one disk.
type Reserve struct {
	disk   Disk
	size   uint64
	logger *zap.Logger

	mu sync.Mutex
	// refused is set when the file system cannot allocate the placeholder.
	refused bool
}

// New returns a reserve of size bytes, or of a tenth of the disk if that is less. With a size of 0, it
// reserves nothing and rejects no data.
func New(disk Disk, size uint64, logger *zap.Logger) *Reserve {
	return &Reserve{disk: disk, size: size, logger: logger}
}

// On reports whether anything is kept in reserve.
func (r *Reserve) On() bool { return r.size > 0 }

// Size returns the reserve's size on a disk of the given capacity.
func (r *Reserve) Size(capacity uint64) uint64 { return min(r.size, capacity/maxShare) }

// State describes how full a disk is.
type State struct {
	Capacity uint64
	// Free is the free space without the placeholder; Available is the part of it that data may use.
	Free, Available uint64
	diskspace.Budget
}

// Use is what a store takes of its disk, in bytes.
type Use struct {
	// Used is the size of its data. Limit is its configured capacity; 0 means no limit.
	Used, Limit uint64
	// Pending is what its engines will write before they free any space, Flushes the part that cannot wait.
	Pending, Flushes uint64
}

// capacity returns how much of a disk's capacity the store may use.
func (u Use) capacity(ofDisk uint64) uint64 {
	if u.Limit > 0 {
		return min(ofDisk, u.Limit)
	}
	return ofDisk
}

// Look returns the disk's state for a store.
func (r *Reserve) Look(u Use) (State, error) {
	capacity, free, err := r.disk.Size()
	if err != nil {
		return State{}, err
	}
	capacity = u.capacity(capacity)
	held := r.disk.Held()
	left, beyond := free+held, uint64(0)
	if u.Limit > 0 {
		beyond = less(left, less(capacity, u.Used))
		left -= beyond
	}
	free = less(left, held)
	s := State{Capacity: capacity, Free: free, Available: free}
	s.Budget = diskspace.Budget{
		Left: left, Beyond: beyond, Reserve: r.Size(capacity),
		Pending: less(u.Pending, beyond), Flushes: less(u.Flushes, beyond), // they may write beyond the limit
	}
	if s.Reserve > 0 {
		s.Available = s.Data()
	}
	return s, nil
}

func less(a, b uint64) uint64 { return a - min(a, b) }

// placeholder returns how much of a reserve is for the placeholder file.
func placeholder(reserve uint64) uint64 { return diskspace.Budget{Reserve: reserve}.Placeholder() }

// MayCompact reports whether compactions may write more. Compactions can be repeated later. So they must
// leave enough space for logs and for flushes, which will write flushes bytes.
func (r *Reserve) MayCompact(flushes uint64) bool {
	capacity, free, err := r.disk.Size()
	return err != nil || r.size == 0 || free > flushes+placeholder(r.Size(capacity))
}

// MayReclaim is MayCompact for compactions that free more than they write. They may use the reserve, except
// for half of the placeholder: a full disk has no other way to become free.
func (r *Reserve) MayReclaim(flushes uint64) bool {
	capacity, free, err := r.disk.Size()
	return err != nil || r.size == 0 || free+r.disk.Held() > flushes+placeholder(r.Size(capacity))/2
}

// Begin must be called before a store opens its data. On a full disk it removes the placeholder to make
// space.
func (r *Reserve) Begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	capacity, free, err := r.disk.Size()
	if err == nil && r.disk.Held() > 0 && free < placeholder(r.Size(capacity)) {
		r.release("the disk is full: the start uses up the space that was kept in reserve")
	}
}

// leastRoom is the least free space with which a write is tried again.
const leastRoom = 1 << 20

// MakeRoom must be called when a write finds no space. It reports whether there is space now.
func (r *Reserve) MakeRoom() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.disk.Held() > 0 {
		r.release("the disk is full: the store uses up the space that was kept in reserve")
	}
	_, free, err := r.disk.Size()
	return err == nil && free >= leastRoom
}

func (r *Reserve) release(why string) {
	held := r.disk.Held()
	if err := r.disk.Hold(0); err != nil {
		r.logger.Error("cannot remove the placeholder from a full disk", zap.Error(err))
		return
	}
	r.logger.Warn(why+". Free some soon: there is no other", zap.Uint64("bytes", held))
}

// leastHeld is the size of the smallest placeholder.
const leastHeld = 16 << 20

// holdFor returns the placeholder's size for a store that uses used bytes: the same number, rounded up so
// that the size seldom changes.
func holdFor(used, reserve uint64) uint64 {
	want := uint64(leastHeld)
	for want < used {
		want *= 2
	}
	return min(want, placeholder(reserve))
}

// Keep gives the placeholder the size that a store needs, if that leaves space for data.
func (r *Reserve) Keep(u Use) {
	r.mu.Lock()
	defer r.mu.Unlock()
	capacity, free, err := r.disk.Size()
	if err != nil || r.refused {
		return
	}
	reserve, held := r.Size(u.capacity(capacity)), r.disk.Held()
	want := holdFor(u.Used, reserve)
	if want == held || want > held && free+held <= reserve+want || want < held &&
		held <= min(2*want, placeholder(reserve)) {
		return
	}
	err = r.disk.Hold(want)
	if err == nil && r.disk.Held() < want { // file systems that compress or copy on write may allocate nothing
		err = errors.Join(errors.New("the file system allocates no space for it"), r.disk.Hold(0))
	}
	if err != nil && !files.IsFull(err) {
		r.refused = true
		r.logger.Warn("no placeholder can be kept on this disk: a store that has filled it may need space freed before it starts", zap.Error(err))
	}
}
