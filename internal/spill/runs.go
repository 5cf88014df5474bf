package spill

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"io"
	"iter"
	"slices"

	"github.com/pingcap/errors"
)

// Runs merges sorted files of records. Records with equal keys keep the order in which they were added. The
// zero value is empty. The caller must close it.
type Runs struct {
	// runs are in the order of their next records.
	runs  []*run
	added int
}

type run struct {
	file   *File
	reader *bufio.Reader
	// number orders the runs by age, and left counts the records that Pop has not returned.
	number, left int
	// key is that of the next record. Its value stays in the file, because it may be large.
	key []byte
}

// Len returns the number of files.
func (r *Runs) Len() int { return len(r.runs) }

// Add writes keys with their values to a new file. The keys must ascend. After an error, nothing is added.
func (r *Runs) Add(records iter.Seq2[[]byte, []byte]) error {
	file, err := Create()
	if err != nil {
		return err
	}
	r.added++
	next, w := &run{file: file, reader: file.Reader(), number: r.added}, bufio.NewWriterSize(file, 256<<10)
	for key, value := range records {
		for _, field := range [][]byte{key, value} { // Flush returns the errors
			_, _ = w.Write(binary.AppendUvarint(w.AvailableBuffer(), uint64(len(field))))
			_, _ = w.Write(field)
		}
		next.left++
	}
	if err := w.Flush(); err != nil {
		file.Close()
		return err
	}
	return r.insert(next)
}

// insert reads the next key of a run, and puts the run in its place. It closes a run that has ended.
func (r *Runs) insert(next *run) (err error) {
	if next.left > 0 {
		next.key, err = next.read()
	}
	if next.left == 0 || err != nil {
		next.file.Close()
		return err
	}
	i, _ := slices.BinarySearchFunc(r.runs, next, func(a, b *run) int {
		return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(a.number, b.number))
	})
	r.runs = slices.Insert(r.runs, i, next)
	return nil
}

func (r *run) read() ([]byte, error) {
	n, err := binary.ReadUvarint(r.reader)
	if err != nil || n > uint64(r.file.size) {
		return nil, inTempDir(cmp.Or(err, errors.New("it is damaged")))
	}
	field := make([]byte, n)
	_, err = io.ReadFull(r.reader, field)
	return field, inTempDir(err)
}

// Min returns the least key, or nil if there is no record.
func (r *Runs) Min() []byte {
	if len(r.runs) == 0 {
		return nil
	}
	return r.runs[0].key
}

// Pop removes the record of Min, and returns its value. After an error, records are missing.
func (r *Runs) Pop() (value []byte, err error) {
	first := r.runs[0]
	if value, err = first.read(); err != nil {
		return nil, err
	}
	first.left--
	r.runs = slices.Delete(r.runs, 0, 1)
	return value, r.insert(first)
}

// Close deletes all records.
func (r *Runs) Close() {
	for _, run := range r.runs {
		run.file.Close()
	}
	r.runs = nil
}

// Sorter collects records in any order, and writes them to its Runs. Min and Pop know them after Flush.
type Sorter struct {
	Runs
	// Memory is the size of the records from which on Put flushes them.
	Memory int

	records []record
	size    int
}

// record has a key of some length, and then its value. number makes the sort stable.
type record struct {
	data              []byte
	keyLength, number int
}

// recordCost is the memory of a record besides its data.
const recordCost = 64

// Put copies a record.
func (s *Sorter) Put(key, value []byte) error {
	s.records = append(s.records, record{slices.Concat(key, value), len(key), len(s.records)})
	if s.size += len(key) + len(value) + recordCost; s.size < s.Memory {
		return nil
	}
	return s.Flush()
}

// Flush writes the records that are still in memory.
func (s *Sorter) Flush() error {
	records := s.records
	if s.records, s.size = nil, 0; len(records) == 0 {
		return nil
	}
	slices.SortFunc(records, func(a, b record) int {
		return cmp.Or(bytes.Compare(a.data[:a.keyLength], b.data[:b.keyLength]), a.number-b.number)
	})
	return s.Add(func(yield func(key, value []byte) bool) {
		for _, r := range records {
			if !yield(r.data[:r.keyLength], r.data[r.keyLength:]) {
				return
			}
		}
	})
}
