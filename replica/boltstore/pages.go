package boltstore

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"io"

	"github.com/pingcap/errors"
)

// bbolt trusts its pages. Its own check reports damage with a panic on a goroutine of its own, and follows a
// cycle of pages until the stack overflows. Both end the program. So verifyPages reads the pages first, in
// version 2 of bbolt's format. The numbers have the byte order of the machine, and these sizes:
//
//	page     id 8, flags 2, count of elements 2, further pages 4; the elements; their keys and values
//	branch   distance to the key 4, size of the key 4, page 8
//	leaf     flags 4, distance to the key 4, size of the key 4, size of the value 4
//	bucket   root page 8, sequence 8; a leaf page follows if the root is 0
//	meta     page header 16, magic 4, version 4, page size 4, flags 4, bucket 16, free list 8, pages 8,
//	         transaction 8, checksum 8
const (
	headerSize  = 16
	elementSize = 16
	bucketSize  = 16
	metaSize    = 80

	branchPage  = 1
	leafPage    = 2
	bucketValue = 1
)

var order = binary.NativeEndian

func damaged(format string, args ...any) error {
	return errors.Errorf("the file is damaged: "+format, args...)
}

type meta struct{ pageSize, root, pages, transaction uint64 }

func readMeta(file io.ReaderAt, offset uint64) (meta, error) {
	b, sum := make([]byte, metaSize), fnv.New64a()
	if _, err := file.ReadAt(b, int64(offset)); err != nil {
		return meta{}, damaged("a meta page cannot be read: %v", err)
	}
	_, _ = sum.Write(b[headerSize : metaSize-8])
	if sum.Sum64() != order.Uint64(b[metaSize-8:]) {
		return meta{}, damaged("a meta page has a wrong checksum")
	}
	return meta{uint64(order.Uint32(b[24:])), order.Uint64(b[32:]), order.Uint64(b[56:]), order.Uint64(b[64:])}, nil
}

// newestMeta returns the newer meta page, and fails unless both are intact. bbolt treats a damaged meta page
// as a write that a crash has torn, and silently returns to the previous transaction. But a meta page's
// content lies within one sector, and does not tear.
func newestMeta(file io.ReaderAt) (meta, error) {
	older, err := readMeta(file, 0)
	if err != nil {
		return older, err
	}
	newer, err := readMeta(file, older.pageSize)
	if newer.transaction < older.transaction {
		older, newer = newer, older
	}
	if err == nil && newer.transaction != older.transaction+1 {
		err = damaged("its meta pages are of the transactions %d and %d", older.transaction, newer.transaction)
	}
	return newer, err
}

// verifyPages returns an error unless the pages form trees of ascending keys.
func verifyPages(file io.ReaderAt, size uint64) error {
	m, err := newestMeta(file)
	if err != nil {
		return err
	}
	if m.pageSize < metaSize || m.pages > size/m.pageSize {
		return damaged("it has %d bytes, but needs %d pages of %d", size, m.pages, m.pageSize)
	}
	w := &walker{file: file, meta: m, seen: make([]bool, m.pages)}
	return w.tree(m.root, nil, nil)
}

type walker struct {
	file io.ReaderAt
	meta
	seen []bool
}

// tree checks a page and all below it. Its keys must begin with first and stay below limit, unless these are
// nil.
func (w *walker) tree(id uint64, first, limit []byte) error {
	page, err := w.read(id)
	if err != nil {
		return err
	}
	return w.node(page, id, first, limit)
}

// read returns a page with those that continue it.
func (w *walker) read(id uint64) ([]byte, error) {
	if id < 2 || id >= w.pages {
		return nil, damaged("it refers to page %d of %d", id, w.pages)
	}
	page := make([]byte, w.pageSize)
	if _, err := w.file.ReadAt(page, int64(id*w.pageSize)); err != nil {
		return nil, err
	}
	more := uint64(order.Uint32(page[12:]))
	for i := id; i <= id+more; i++ {
		if i >= w.pages || w.seen[i] {
			return nil, damaged("page %d overlaps another page, or the end", id)
		}
		w.seen[i] = true
	}
	if more == 0 {
		return page, nil
	}
	page = make([]byte, (1+more)*w.pageSize)
	_, err := w.file.ReadAt(page, int64(id*w.pageSize))
	return page, err
}

// element is a key with either a child page or a value.
type element struct {
	key, value []byte
	child      uint64
	flags      uint32
}

// node is like tree. id is 0 for the page inside a bucket's value.
func (w *walker) node(page []byte, id uint64, first, limit []byte) error {
	all, branch, ok := elements(page, id)
	if !ok {
		return damaged("page %d has a wrong header or element", id)
	}
	if first != nil && (len(all) == 0 || !bytes.Equal(all[0].key, first)) {
		return damaged("page %d does not begin with the key that refers to it", id)
	}
	for i, e := range all {
		next := limit
		if i+1 < len(all) {
			next = all[i+1].key
		}
		var err error
		switch {
		case next != nil && bytes.Compare(e.key, next) >= 0:
			err = damaged("the keys of page %d are out of order", id)
		case branch:
			err = w.tree(e.child, e.key, next)
		case e.flags == bucketValue && id != 0 && len(e.value) >= bucketSize:
			err = w.bucket(e.value)
		case e.flags != 0:
			err = damaged("page %d has a wrong bucket", id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) bucket(value []byte) error {
	if root := order.Uint64(value); root != 0 {
		return w.tree(root, nil, nil)
	}
	return w.node(value[bucketSize:], 0, nil, nil)
}

// elements decodes a page, and reports whether it is a branch and whether it is intact.
func elements(page []byte, id uint64) (all []element, branch, ok bool) {
	if len(page) < headerSize || order.Uint64(page) != id {
		return nil, false, false
	}
	flags, count := order.Uint16(page[8:]), int(order.Uint16(page[10:]))
	branch = flags == branchPage && id != 0 && count > 0
	// bbolt puts the keys and values directly after the elements. So a wrong count or size shows too.
	next := uint64(headerSize + count*elementSize)
	if !branch && flags != leafPage || next > uint64(len(page)) {
		return nil, false, false
	}
	for at := headerSize; len(all) < count; at += elementSize {
		word := func(i int) uint64 { return uint64(order.Uint32(page[at+4*i:])) }
		e, distance, keySize, valueSize := element{flags: uint32(word(0))}, word(1), word(2), word(3)
		if branch {
			e, distance, keySize, valueSize = element{child: order.Uint64(page[at+8:])}, word(0), word(1), 0
		}
		end := next + keySize + valueSize
		if uint64(at)+distance != next || keySize == 0 || end > uint64(len(page)) {
			return nil, false, false
		}
		e.key, e.value, next = page[next:next+keySize], page[next+keySize:end], end
		all = append(all, e)
	}
	return all, branch, true
}
