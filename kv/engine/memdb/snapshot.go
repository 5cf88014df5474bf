package memdb

import (
	"bytes"

	"github.com/google/btree"

	"github.com/shoal-kv/shoal/kv/engine"
)

type snapshot struct{ trees *trees }

func (s *snapshot) Get(cf engine.CF, key []byte) ([]byte, error) {
	p, ok := s.trees[cf].Get(pair{key: key})
	if !ok {
		return nil, nil
	}
	return append([]byte{}, p.value...), nil
}

func (s *snapshot) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	return &iterator{
		tree:  s.trees[cf],
		lower: bytes.Clone(opts.Lower),
		upper: bytes.Clone(opts.Upper),
	}, nil
}

func (s *snapshot) Close() error { return nil }

// iterator reads the tree in runs of pairs, in the direction of its movement.
type iterator struct {
	tree         *btree.BTreeG[pair]
	lower, upper []byte
	run          []pair
	pos          int
	backward     bool
	// The tree has no deleted keys, so a limit saves nothing. The iterator stops at it nevertheless, so that
	// tests and the simulator notice a wrong limit. While atLimit is set, the pair at pos has not been returned
	// yet.
	limit   []byte
	atLimit bool
}

const runLength = 32

func (i *iterator) SeekGE(key []byte) bool {
	if bytes.Compare(key, i.lower) < 0 {
		key = i.lower
	}
	return i.ascend(key, false)
}

func (i *iterator) SeekLT(key []byte) bool {
	if len(key) == 0 || len(i.upper) > 0 && bytes.Compare(key, i.upper) > 0 {
		key = i.upper
	}
	return i.descend(key)
}

func (i *iterator) Next() bool {
	if i.atLimit {
		return i.arrive()
	}
	if !i.backward && i.pos+1 < len(i.run) {
		i.pos++
		return i.arrive()
	}
	return i.ascend(i.Key(), true)
}

func (i *iterator) Prev() bool {
	if i.atLimit {
		return i.arrive()
	}
	if i.backward && i.pos+1 < len(i.run) {
		i.pos++
		return i.arrive()
	}
	key := i.Key()
	return len(key) > 0 && i.descend(key) // no key is below the empty one
}

func (i *iterator) SetLimit(limit []byte) { i.limit = append(i.limit[:0], limit...) }
func (i *iterator) AtLimit() bool         { return i.atLimit }

// arrive ends a move, and returns its result.
func (i *iterator) arrive() bool {
	found := len(i.run) > 0
	i.atLimit = found && len(i.limit) > 0 && (bytes.Compare(i.Key(), i.limit) < 0) == i.backward
	return found && !i.atLimit
}

// ascend reads the run of keys ≥ key, or > key.
func (i *iterator) ascend(key []byte, after bool) bool {
	run := make([]pair, 0, runLength)
	i.tree.AscendGreaterOrEqual(pair{key: key}, func(p pair) bool {
		if len(i.upper) > 0 && bytes.Compare(p.key, i.upper) >= 0 {
			return false
		}
		if !after || !bytes.Equal(p.key, key) {
			run = append(run, p)
		}
		return len(run) < runLength
	})
	i.run, i.pos, i.backward = run, 0, false
	return i.arrive()
}

// descend reads the run of keys < key, largest first. An empty key means the end of the tree.
func (i *iterator) descend(key []byte) bool {
	run := make([]pair, 0, runLength)
	collect := func(p pair) bool {
		if bytes.Compare(p.key, i.lower) < 0 {
			return false
		}
		if len(key) == 0 || !bytes.Equal(p.key, key) {
			run = append(run, p)
		}
		return len(run) < runLength
	}
	if len(key) == 0 {
		i.tree.Descend(collect)
	} else {
		i.tree.DescendLessOrEqual(pair{key: key}, collect)
	}
	i.run, i.pos, i.backward = run, 0, true
	return i.arrive()
}

func (i *iterator) Key() []byte   { return i.run[i.pos].key }
func (i *iterator) Value() []byte { return i.run[i.pos].value }
func (i *iterator) ValueLen() int { return len(i.Value()) }
func (i *iterator) Err() error    { return nil }
func (i *iterator) Close() error  { return nil }
