package outboard

import (
	"cmp"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// iterator returns the parts of a file in place of its stub. It reads a file only forward and from its
// beginning, like all readers of snapshots.
type iterator struct {
	engine.Iterator
	e *Engine
	// file is not nil while the wrapped iterator is at its stub. Then key and part are the present pair.
	file      *fileReader
	key, part []byte
	err       error
}

func (it *iterator) SeekGE(key []byte) bool {
	it.leave()
	return it.err == nil && it.arrive(it.Iterator.SeekGE(key))
}

func (it *iterator) Next() bool {
	if it.file != nil && it.nextPart() {
		return true
	}
	return it.err == nil && it.arrive(it.Iterator.Next())
}

func (it *iterator) SeekLT(key []byte) bool { return it.backward(it.Iterator.SeekLT(key)) }
func (it *iterator) Prev() bool             { return it.backward(it.Iterator.Prev()) }

func (it *iterator) backward(valid bool) bool {
	if it.file != nil || valid && machine.IsPrefix(it.Iterator.Key()) {
		it.err = errors.New("a snapshot in Config.Snapshots cannot be read backward")
	}
	return valid && it.err == nil
}

// arrive opens the file if the wrapped iterator has reached a stub.
func (it *iterator) arrive(valid bool) bool {
	if !valid || !machine.IsPrefix(it.Iterator.Key()) {
		return valid
	}
	s, err := decodeStub(it.Iterator.Value())
	if err == nil {
		it.file, err = it.e.openFile(s)
	}
	it.err = err
	return it.Next()
}

// nextPart moves within the file, and leaves it at its end or after an error.
func (it *iterator) nextPart() bool {
	it.key = machine.PartKey(slices.Clone(it.Iterator.Key()), it.file.parts)
	it.part, it.err = it.file.next()
	if it.part == nil {
		it.leave()
	}
	return it.part != nil
}

func (it *iterator) leave() {
	if it.file != nil {
		it.err = cmp.Or(it.err, it.file.close())
		it.file = nil
	}
}

func (it *iterator) Key() []byte {
	if it.file != nil {
		return it.key
	}
	return it.Iterator.Key()
}

func (it *iterator) Value() []byte {
	if it.file != nil {
		return it.part
	}
	return it.Iterator.Value()
}

func (it *iterator) ValueLen() int { return len(it.Value()) }

func (it *iterator) Close() error {
	it.leave()
	return cmp.Or(it.err, it.Iterator.Close())
}
