package memdb

import (
	"bytes"
	"iter"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
)

type opKind uint8

const (
	opPut opKind = iota
	opDelete
	opDeleteRange
	opNote // a put that is never deferred
)

// op is one write. For a range, key is its start and value its end; an empty end means the end of the column
// family.
type op struct {
	kind       opKind
	cf         engine.CF
	key, value []byte
}

func (t *trees) apply(ops []op) {
	for _, o := range ops {
		switch o.kind {
		case opPut, opNote:
			t[o.cf].ReplaceOrInsert(pair{o.key, o.value})
		case opDelete:
			t[o.cf].Delete(pair{key: o.key})
		case opDeleteRange:
			t.deleteRange(o.cf, o.key, o.value)
		}
	}
}

func (t *trees) deleteRange(cf engine.CF, start, end []byte) {
	var doomed []pair
	t[cf].AscendGreaterOrEqual(pair{key: start}, func(p pair) bool {
		if len(end) > 0 && bytes.Compare(p.key, end) >= 0 {
			return false
		}
		doomed = append(doomed, p)
		return true
	})
	for _, p := range doomed {
		t[cf].Delete(p)
	}
}

// batch collects operations. After a commit the engine owns them, so Reset starts a new list.
type batch struct {
	db        *DB
	ops       []op
	size      int
	committed bool
}

// opOverhead approximates the size that an encoding adds to an operation.
const opOverhead = 4

func (b *batch) add(kind opKind, cf engine.CF, key, value []byte) {
	// One allocation holds both. A value is never nil, so an empty value differs from an absent one.
	buf := make([]byte, len(key)+len(value))
	n := copy(buf, key)
	copy(buf[n:], value)
	b.ops = append(b.ops, op{kind, cf, buf[:n:n], buf[n:]})
	b.size += len(buf) + opOverhead
}

func (b *batch) Put(cf engine.CF, key, value []byte)         { b.add(opPut, cf, key, value) }
func (b *batch) Delete(cf engine.CF, key []byte)             { b.add(opDelete, cf, key, nil) }
func (b *batch) DeleteRange(cf engine.CF, start, end []byte) { b.add(opDeleteRange, cf, start, end) }

func (b *batch) Size() int { return b.size }

func (b *batch) Commit(sync bool) error { return b.commit(commit{ops: b.ops}, sync) }

// CommitRepeatable implements engine.Repeatable.
func (b *batch) CommitRepeatable(notes iter.Seq2[[]byte, []byte]) error {
	if b.db.Defers && slices.ContainsFunc(b.ops, func(o op) bool { return !isDeferred(o) }) {
		for key, value := range notes {
			b.add(opNote, engine.Local, key, value)
		}
	}
	return b.commit(commit{b.ops, b.db.Defers}, false)
}

func isDeferred(o op) bool { return o.kind != opNote && (o.cf == engine.Lock || o.cf == engine.Local) }

func (b *batch) commit(c commit, sync bool) error {
	if b.committed {
		return engine.ErrCommitted
	}
	b.committed = true
	return b.db.commit(c, sync)
}

func (b *batch) Reset() { *b = batch{db: b.db} }

func (b *batch) Close() error { return nil }

// ingestOps converts an ingestion to one batch, and checks that its sources follow the contract of package
// engine.
func ingestOps(in engine.Ingestion) ([]op, error) {
	var b batch
	for cf := engine.CF(0); cf < engine.NumCFs; cf++ {
		r, ok := in.Replace[cf]
		if !ok || len(r.End) > 0 && bytes.Compare(r.Start, r.End) >= 0 {
			continue
		}
		b.DeleteRange(cf, r.Start, r.End)
		if in.Open == nil {
			continue
		}
		src, err := in.Open(cf)
		if err != nil {
			return nil, errors.Annotatef(err, "column family %s", cf)
		}
		if src == nil {
			continue
		}
		err = r.Each(src, func(key, value []byte) error {
			b.Put(cf, key, value)
			return nil
		})
		if closeErr := src.Close(); err == nil {
			err = closeErr
		}
		if err != nil {
			return nil, errors.Annotatef(err, "column family %s", cf)
		}
	}
	return b.ops, nil
}
