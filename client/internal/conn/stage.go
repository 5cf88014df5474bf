package conn

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A stage decides when the requests that wait in some streams leave. A batch takes all of them, and the next
// batch leaves when each of its stores has answered one request. So a lone request never waits, and batches
// grow with the load.
//
// The first answer shows that a store has begun to finish the batch. The last one could be that of a request
// that waits for a lock, or for a region without a quorum.
//
// After these answers, the next batch of writes waits briefly for the answered callers. Otherwise the callers
// would divide into parts that take turns, and each part would pay for its own raft entries and syncs.
//
// Each stream has its own stage for reads, but all streams of a Conn share one for writes. Their stores then
// receive their messages at the same time, and each store syncs its own entries together with those that it
// replicates for the others. With a stage for each store, the same writes need 50 % more syncs.
type stage struct {
	// longest limits the time for which a batch without an answer delays the next one.
	longest time.Duration

	mu sync.Mutex
	// waiting are the queues with requests for the next batch, and next counts these requests.
	waiting []*queue
	next    tally
	// last counts the requests of the last batch, and began is the time at which that batch has left.
	last  tally
	began time.Time
	// The next batch waits for an answer in each of the awaited queues, and then until it has the expected
	// number of writers. Both waits end at the time until.
	awaited  []*queue
	expected int
	until    time.Time
	alarm    *time.Timer
	// quickest is the least latency among the queues of the last batch.
	quickest time.Duration
	// delay is nil unless a batch of only commit records must wait (commit_delay.go). mu guards its fields.
	delay atomic.Pointer[commitDelay]
}

// tally counts the requests of a batch. unlocks are among requests. writers are the callers of its writes.
// A caller of unlocks is no writer, because most unlocks have no caller that waits for them.
type tally struct{ requests, unlocks, writers int }

func (t tally) onlyUnlocks() bool { return t.requests == t.unlocks }

// A batch without an answer delays the next one by waitPerRequest for each of its requests.
//
// A single request may wait for a lock whose commit is in the next batch, so it must not delay that batch for
// long. Many requests seldom all wait for locks. They are rather slow because the stores are busy, and a
// short limit would then shrink the batches just when they save most.
const waitPerRequest = 2 * time.Millisecond

// The longest waits for an answer. One read may wait for the disk while the next ones need not.
const maxReadWait, maxWriteWait = waitPerRequest, 100 * time.Millisecond

// slowFactor is how many times as long as the quickest store a store may take, and still be awaited.
// Otherwise a store that is distant, overloaded or hung would set the pace of the writes to all others.
const slowFactor = 4

// When a batch is answered, the known writers are its own and those that wait for the next batch. That batch
// expects three quarters of them, so it does not wait for the few that have met a lock. The answered writers
// may never return, so it waits for them only a third as long as the last batch took.
const expectedQuarters, returnDivisor = 3, 3

// add counts a request that a queue has got. first is set if the queue had none. A call of start must follow.
func (s *stage) add(q *queue, k kind, first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first {
		s.waiting = append(s.waiting, q)
	} else if q.due.Load() {
		return // it leaves with the last batch
	}
	if s.next.requests++; k == unlock {
		s.next.unlocks++
	}
}

// addWriter counts a caller whose writes are in the queues. A call of start must follow.
func (s *stage) addWriter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next.writers++
}

// answered notes that the last batch of a queue's store needs no further answer.
func (s *stage) answered(q *queue) {
	s.mu.Lock()
	before := len(s.awaited)
	s.awaited = slices.DeleteFunc(s.awaited, func(other *queue) bool {
		return other == q || q.store != 0 && other.store == q.store
	})
	if now := time.Now(); before > 0 && len(s.awaited) == 0 && now.Before(s.until) {
		s.expected = (s.last.writers + s.next.writers) * expectedQuarters / 4
		s.until = now.Add(now.Sub(s.began) / returnDivisor)
	}
	s.mu.Unlock()
	s.start()
}

// start lets the next batch leave if it is due, and otherwise calls itself again at the time limit.
//
// A batch of only unlocks delays only further unlocks. Otherwise each transaction of a lone caller would wait
// for the commit records of the previous one.
func (s *stage) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) == 0 {
		return
	}
	now := time.Now()
	awaitsAnswer := len(s.awaited) > 0 && (!s.last.onlyUnlocks() || s.next.onlyUnlocks())
	if (awaitsAnswer || s.next.writers < s.expected) && now.Before(s.until) {
		s.startAt(s.until.Sub(now))
		return
	}
	if d := s.delay.Load(); d != nil && s.next.onlyUnlocks() && now.Before(d.until) {
		s.startAt(d.until.Sub(now))
		return
	}
	s.delay.Store(nil)
	s.last, s.next, s.awaited = s.next, tally{}, s.awaited[:0]
	s.began, s.expected = now, 0
	s.until = now.Add(min(time.Duration(s.last.requests)*waitPerRequest, s.longest))
	// The last batch counts too, because this one may have only the slow store's requests.
	before := s.quickest
	s.quickest = math.MaxInt64
	for _, q := range s.waiting {
		s.quickest = min(s.quickest, q.latency(now))
	}
	slow := max(slowFactor*min(s.quickest, cmp.Or(before, s.quickest)), waitPerRequest)
	for _, q := range s.waiting {
		if q.latency(now) <= slow {
			s.awaited = append(s.awaited, q)
		}
		q.due.Store(true)
		q.wake()
	}
	s.waiting = s.waiting[:0]
}

func (s *stage) startAt(d time.Duration) {
	if s.alarm == nil {
		s.alarm = time.AfterFunc(d, s.start)
	} else {
		s.alarm.Reset(d)
	}
}
