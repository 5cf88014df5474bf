package server

import (
	"bytes"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/proto/tag"
	"github.com/shoal-kv/shoal/proto/usage"
)

// writerBits selects a slot of writers. A conflict names the latest change of a key, so the table need not
// reach far back.
const writerBits = 14

// writers has the tags of the latest transactions that have written in this store. Locks and versions name a
// transaction only by its start. With its tag they would need more space, and a new format.
type writers struct {
	mu sync.Mutex
	// slots is nil before the first tag. A transaction replaces the earlier one in its slot.
	slots *[1 << writerBits]writerSlot
}

type writerSlot struct {
	start    uint64
	keyspace uint32
	size     uint8
	tag      [tag.MaxSize]byte
}

// slot uses Fibonacci hashing, because the low bits of most timestamps are 0.
func (w *writers) slot(start uint64) *writerSlot {
	return &w.slots[start*0x9e3779b97f4a7c15>>(64-writerBits)]
}

// note records the tag of a request that locks or writes keys. It must precede the request's execution,
// because the store may answer a loser before the winner.
func (w *writers) note(r *received) {
	if len(r.tag) == 0 {
		return
	}
	start := r.task.Uses.Prewrite.StartTS
	if lock, ok := r.req.(*kvrpcpb.PessimisticLockRequest); ok {
		start = lock.StartVersion
	}
	if start == 0 {
		return
	}
	s := writerSlot{start: start, keyspace: r.keyspaceOf(r.task.Uses.First())}
	s.size = uint8(copy(s.tag[:], r.tag))
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.slots == nil {
		w.slots = new([1 << writerBits]writerSlot)
	}
	*w.slot(start) = s
}

// tagOf returns the tag of the transaction with a start that has delayed a request; nil if it is unknown.
func (w *writers) tagOf(start uint64, delayed *received) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.slots == nil {
		return nil
	}
	s := w.slot(start)
	if s.start != start || s.keyspace != delayed.keyspaceOf(delayed.task.Uses.First()) {
		return nil
	}
	return bytes.Clone(s.tag[:s.size])
}

// countTagged adds an answered request of a transaction to the usage of its tag. read is the size of its
// answer. sharers is the number of requests that have spent their time together with it.
func (s *Server) countTagged(r *received, read, sharers int) {
	if len(r.tag) == 0 || methods[r.of].data != txnData {
		return
	}
	a := usage.Amount{ReadTime: r.spent.reading / time.Duration(sharers)}
	if r.kind().countsAsWrite() {
		a.Writes, a.WrittenBytes = 1, uint64(r.req.(interface{ Size() int }).Size())
	} else {
		a.Reads, a.ReadBytes = 1, uint64(read)
	}
	s.usage.AddTagged(r.began, r.keyspaceOf(r.task.Uses.First()), r.tag, a)
}
