package transport

import (
	"sync"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
)

// queue has the waiting messages of one stream, bounded by count and by encoded bytes. It has many writers
// and one reader.
type queue struct {
	maxMessages, maxBytes int
	wake                  chan struct{} // holds a token when there may be a message to take

	mu    sync.Mutex
	items []item // those before head are taken
	head  int
	bytes int
	lost  bool // put refused a message since the last call of takeLost
	// emptyAppends has the waiting appends without entries. A leader sends one to a lagging follower after each
	// heartbeat. While a large entry occupies a slow link, the copies for a few hundred regions would fill the
	// queue, and each region would then send its entries again.
	emptyAppends map[emptyAppend]struct{}
}

// emptyAppend identifies an append without entries.
type emptyAppend struct{ region, to, term, index, commit uint64 }

func asEmptyAppend(m *raft_serverpb.RaftMessage) (emptyAppend, bool) {
	a := m.Message
	if a.GetMsgType() != eraftpb.MessageType_MsgAppend || len(a.Entries) > 0 {
		return emptyAppend{}, false
	}
	return emptyAppend{m.RegionId, a.To, a.Term, a.Index, a.Commit}, true
}

type item struct {
	msg  *raft_serverpb.RaftMessage
	size int
}

func newQueue(maxMessages, maxBytes int) *queue {
	return &queue{
		maxMessages: maxMessages, maxBytes: maxBytes, wake: make(chan struct{}, 1),
		emptyAppends: make(map[emptyAppend]struct{}),
	}
}

// put adds a message and returns true, unless it does not fit. An empty queue accepts a message of any size,
// because raft would repeat a rejected one forever. The reader sees it at the next wakeUp at the latest.
// The copy of an empty append that still waits is not added, and is no loss.
func (q *queue) put(m *raft_serverpb.RaftMessage) bool {
	size := m.Size()
	id, isEmpty := asEmptyAppend(m)
	q.mu.Lock()
	defer q.mu.Unlock()
	if isEmpty {
		if _, waits := q.emptyAppends[id]; waits {
			return true
		}
	}
	if waiting := len(q.items) - q.head; waiting >= q.maxMessages || waiting > 0 && q.bytes+size > q.maxBytes {
		q.lost = true
		return false
	}
	if len(q.items) == cap(q.items) && q.head > len(q.items)/2 {
		q.trim()
	}
	q.items = append(q.items, item{m, size})
	q.bytes += size
	if isEmpty {
		q.emptyAppends[id] = struct{}{}
	}
	return true
}

func (q *queue) wakeUp() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take removes, in order, as many messages as fit into the limits, at least one when there is any.
func (q *queue) take(maxMessages, maxBytes int) []*raft_serverpb.RaftMessage {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting := q.items[q.head:]
	n, bytes := 0, 0
	for n < len(waiting) && n < maxMessages && (n == 0 || bytes+waiting[n].size <= maxBytes) {
		bytes += waiting[n].size
		n++
	}
	if n == 0 {
		return nil
	}
	msgs := make([]*raft_serverpb.RaftMessage, n)
	for i := range msgs {
		msgs[i] = waiting[i].msg
		if id, isEmpty := asEmptyAppend(msgs[i]); isEmpty {
			delete(q.emptyAppends, id)
		}
	}
	clear(waiting[:n])
	q.head += n
	q.bytes -= bytes
	if q.head == len(q.items) {
		q.trim()
	}
	return msgs
}

func (q *queue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.head == len(q.items)
}

// clear drops the waiting messages and returns their number.
func (q *queue) clear() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := len(q.items) - q.head
	clear(q.items[q.head:])
	clear(q.emptyAppends)
	q.items, q.head, q.bytes, q.lost = q.items[:0], 0, 0, false
	return n
}

// takeLost reports whether put has refused a message since the last call.
func (q *queue) takeLost() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	lost := q.lost
	q.lost = false
	return lost
}

// trim moves the waiting messages to the front.
func (q *queue) trim() {
	n := copy(q.items, q.items[q.head:])
	clear(q.items[n:])
	q.items, q.head = q.items[:n], 0
}
