// Package records reads files to which checksummed records are appended: the segments of the raft log, the
// spool's queue, and the changes after a backup. It has their one rule for bytes that are no record (S22):
//
//	With a valid record behind them, they are damage. Otherwise they are a torn tail.
//
// The obvious reader ends at the first bad record, because a crash leaves one at the end of a file. One
// flipped bit then drops every later record in silence. So Next searches the rest of the file, at every
// offset, because the bad record's length may be what is damaged. Zeros, which a power failure leaves at the
// end of a file, are no record.
//
// Damage of the very last record looks like a torn tail. So callers log every tail that they cut, and each
// format notes its end in another place when it can.
package records

import (
	"bytes"
	stderrors "errors"
	"io"
)

// Format describes the records of a file.
type Format struct {
	// Head is the number of bytes that Size and Likely need. They get fewer at the end of the file.
	Head int
	// Size returns the size of the record that begins with head, or 0 if none does.
	Size func(head []byte) int64
	// Valid reports whether a record's checksum fits.
	Valid func(record []byte) bool
	// Likely reports whether head may begin a record that follows this number of bad bytes. It must reject
	// almost all random bytes: otherwise the search computes a checksum of much of the file at each offset.
	Likely func(head []byte, bad int64) bool
}

// Found is the result of Next.
type Found struct {
	// Record is the next valid record, and At its offset. Record is nil if the file has no more.
	Record []byte
	At     int64
	// Damaged is the number of bad bytes before Record. Torn is their number if there is no Record.
	Damaged, Torn int64
}

// End returns the offset behind the record.
func (f Found) End() int64 { return f.At + int64(len(f.Record)) }

// Next returns the first valid record from an offset on, in a file of this size.
func (f Format) Next(file io.ReaderAt, at, size int64) (Found, error) {
	if at >= size {
		return Found{At: at}, nil
	}
	head := make([]byte, min(int64(f.Head), size-at))
	if err := readAt(file, head, at); err != nil {
		return Found{}, err
	}
	record, err := f.read(file, head, at, size)
	if record != nil || err != nil {
		return Found{Record: record, At: at}, err
	}
	return f.search(file, at, size)
}

// window is the number of offsets that search tries with one read.
const window = 256 << 10

// search returns the first valid record behind the bad byte at an offset.
func (f Format) search(file io.ReaderAt, bad, size int64) (Found, error) {
	buf := make([]byte, min(window+int64(f.Head), size-bad))
	for from := bad + 1; from < size; from += window {
		b := buf[:min(int64(len(buf)), size-from)]
		if err := readAt(file, b, from); err != nil {
			return Found{}, err
		}
		if bytes.Count(b, []byte{0}) == len(b) {
			continue
		}
		for i := range min(window, len(b)) {
			head, at := b[i:min(i+f.Head, len(b))], from+int64(i)
			if !f.Likely(head, at-bad) {
				continue
			}
			if record, err := f.read(file, head, at, size); record != nil || err != nil {
				return Found{Record: record, At: at, Damaged: at - bad}, err
			}
		}
	}
	return Found{At: bad, Torn: size - bad}, nil
}

// read returns the record that begins with head, or nil if it is incomplete or invalid.
func (f Format) read(file io.ReaderAt, head []byte, at, size int64) ([]byte, error) {
	n := f.Size(head)
	if n <= 0 || n > size-at {
		return nil, nil
	}
	record := make([]byte, n)
	if err := readAt(file, record, at); err != nil || !f.Valid(record) {
		return nil, err
	}
	return record, nil
}

// readAt fills b. Bytes behind the end of the file are zeros.
func readAt(file io.ReaderAt, b []byte, at int64) error {
	n, err := file.ReadAt(b, at)
	clear(b[n:])
	if stderrors.Is(err, io.EOF) {
		return nil
	}
	return err
}
