package pebbledb

import "github.com/cockroachdb/pebble/v2/vfs"

// sequentialWindow is the amount that is read at once when a file is read in order.
const sequentialWindow = 128 << 10

// sequentialFile is a table that is read in order, by a compaction or a long iteration. Pebble requests one
// block at a time, and a system call for each costs more than a third of a long scan. It is not safe for
// concurrent use, like pebble's handle, its only user.
type sequentialFile struct {
	vfs.File
	window []byte // the file's content from begin on
	begin  int64
	next   int64 // the end of the last read
}

// ReadAt reads ahead if a read continues at the end of the last one, or a little later: pebble has the blocks
// between in its cache.
func (f *sequentialFile) ReadAt(p []byte, at int64) (int, error) {
	end := at + int64(len(p))
	onward := at >= f.next && at-f.next < sequentialWindow
	f.next = end
	if f.holds(at, end) {
		return copy(p, f.window[at-f.begin:]), nil
	}
	if !onward || len(p) > sequentialWindow/2 {
		return f.File.ReadAt(p, at)
	}
	if f.window == nil {
		f.window = make([]byte, 0, sequentialWindow)
	}
	n, err := f.File.ReadAt(f.window[:sequentialWindow], at)
	f.window, f.begin = f.window[:n], at
	if f.holds(at, end) { // an error could only be the end of the file behind it
		return copy(p, f.window), nil
	}
	return copy(p, f.window), err
}

func (f *sequentialFile) holds(at, end int64) bool {
	return at >= f.begin && end <= f.begin+int64(len(f.window))
}
