package server

import (
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/rawkv"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/usage"
	"github.com/shoal-kv/shoal/rpc"
)

// The point reads of one message share a snapshot. If a region cannot be read at once, its reads become a
// separate call, so that they do not delay the others.

// pointRead is one read of the current message.
type pointRead struct {
	from *callerBatch
	id   uint64
	size int // of the received command
	cf   engine.CF
	key  []byte
	// reads is charged with the value; nil if its keyspace has no such limit.
	reads *commands.Bucket
}

// pointResult is the answer to a read: a value, nil if the key does not exist, or the encoded body of a
// failure.
type pointResult struct {
	id            uint64
	value, failed []byte
}

// in performs the read. The value may be at the beginning of room.
func (r *pointRead) in(snap *rawkv.Snapshot, room []byte) pointResult {
	value, _, err := snap.GetInto(room, r.cf, r.key)
	if err != nil {
		return pointResult{id: r.id, failed: encode(r.from.failure(err))}
	}
	r.reads.Take(len(value))
	return pointResult{id: r.id, value: value}
}

func (st *stream) gatherRead(batch *callerBatch, c *frame, id uint64, reads *commands.Bucket) error {
	cf, err := request.ParseCF(string(c.cf))
	if err != nil {
		return err
	}
	l := &st.callers
	if !batch.reads {
		batch.reads = true
		l.readers, l.targets = append(l.readers, batch), append(l.targets, batch.at)
	}
	l.points = append(l.points, pointRead{from: batch, id: id, size: len(c.whole), cf: cf, key: c.key, reads: reads})
	return nil
}

// issueReads starts the reads of the regions that cannot be read at once. An error ends the stream.
func (st *stream) issueReads(received time.Time) error {
	l := &st.callers
	var calls []*readCall
	for i := range l.points {
		p := &l.points[i]
		if p.from.snap.Snapshot != nil {
			continue
		}
		if p.from.read == nil {
			p.from.read = st.newReadCall(p.from.caller, received)
			p.from.read.hold(l.message)
			calls = append(calls, p.from.read)
		}
		p.from.read.gets = append(p.from.read.gets, *p)
		p.from.read.add(p.id, rawGet, p.size)
	}
	for _, r := range calls {
		if err := r.issue(); err != nil {
			return err
		}
	}
	return nil
}

// readNow returns a snapshot of each region that can be read at once, and nil for the others. The caller must
// call end. While the store lacks memory it returns no snapshots: then the reads become calls, whose number
// is limited.
func (s *Server) readNow(at []storage.Target) (snaps []storage.Snapshot, end func()) {
	if s.many == nil || s.overloaded() {
		return make([]storage.Snapshot, len(at)), func() {}
	}
	return s.many.ReadNow(at)
}

// valueRoom is the size of the buffer for the values that are not in the answers yet. They move there when
// half of it is used, so a value up to that size needs no allocation.
const valueRoom = 128 << 10

// pointProgress is the state of the reads that the receiver performs itself.
type pointProgress struct {
	received time.Time
	// hold keeps the snapshots and the message, which has the keys.
	hold storage.Hold
	// next is the index of the next read. done counts those that the receiver has performed, and blocked is the
	// time that it has waited for the client.
	next, done int
	blocked    time.Duration
}

// beginPoints takes the snapshots of the regions that can be read at once.
func (st *stream) beginPoints(received time.Time) *pointProgress {
	l, s := &st.callers, st.server
	snaps, end := s.readNow(l.targets)
	now := s.now()
	for i, batch := range l.readers {
		if snaps[i] != nil {
			batch.snap = rawkv.At(batch.rules, snaps[i], now)
		}
	}
	at := &pointProgress{received: received, hold: storage.Hold{End: end}}
	if message := l.message; message != nil {
		message.Ref()
		at.hold.End = func() { end(); message.Free() }
	}
	return at
}

// readPoints performs the remaining point reads, and then the rest of the message. An error ends the
// receiver.
func (st *stream) readPoints(at *pointProgress) error {
	if err := st.readNow(at); err != nil {
		return err
	}
	if at.done > 0 {
		took := time.Since(at.received)
		st.server.metrics.done(rawGet, at.done, took, request.Failure{})
		st.callers.usage.reads.ReadTime += took - at.blocked
	}
	if err := st.issueReads(at.received); err != nil {
		return err
	}
	return st.handleOthers(at.received)
}

// readNow performs the remaining reads of the regions that can be read at once. An error ends the receiver.
func (st *stream) readNow(at *pointProgress) error {
	defer at.hold.Done()
	l, received, values := &st.callers, at.received, rpc.Buffers().Get(valueRoom)
	defer rpc.Buffers().Put(values)
	watch := st.server.deps.Disk.Readers.Watch(func() {
		st.answerReads(&l.results) // their values are in this goroutine's buffer
		at.hold.Add()
		st.server.deps.Disk.Readers.Go(st.work, func() { st.receiveAfter(st.readPoints(at)) })
	})
	defer watch.Close()
	for used := 0; at.next < len(l.points); {
		if used == 0 {
			if err := st.flushPoints(at); err != nil {
				return err
			}
		}
		p := l.points[at.next]
		snap := p.from.snap
		if at.next++; snap.Snapshot == nil {
			continue
		}
		watch.Begin(keyspace.SpaceOf(p.key, p.from.rules.Layout == keyspace.V2))
		result := p.in(&snap, (*values)[used:])
		if takenOver := watch.End(); takenOver {
			st.answerAlone(result, received)
			return errTakenOver
		}
		l.results = append(l.results, result)
		l.usage.reads.ReadBytes += uint64(len(result.value))
		at.done++
		if used += len(result.value); used >= valueRoom/2 {
			st.answerReads(&l.results)
			used = 0
		}
	}
	st.answerReads(&l.results)
	return nil
}

// flushPoints is flushLarge between two point reads.
func (st *stream) flushPoints(at *pointProgress) error {
	if !st.hasLargeAnswers() {
		return nil
	}
	began := time.Now()
	defer func() { at.blocked += time.Since(began) }()
	return st.flush()
}

// answerAlone answers a read that has waited for the disk.
func (st *stream) answerAlone(result pointResult, received time.Time) {
	took := time.Since(received)
	st.server.metrics.done(rawGet, 1, took, request.Failure{})
	st.meters.reads.Add(received, usage.Amount{ReadBytes: uint64(len(result.value)), ReadTime: took})
	st.answerReads(&[]pointResult{result})
}

// answerReads adds the answers, and empties the list.
func (st *stream) answerReads(results *[]pointResult) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.addResults(*results)
	st.answered()
	clear(*results)
	*results = (*results)[:0]
}

// addResults adds the answers. The caller holds mu.
func (st *stream) addResults(results []pointResult) {
	for i := range results {
		switch r := &results[i]; {
		case r.failed != nil:
			st.answers.addBody(r.id, rawGet, r.failed)
		case r.value == nil:
			st.answers.addNotFound(r.id)
		default:
			st.answers.addValue(r.id, r.value)
		}
	}
}

// readCall holds the reads of one caller in one message.
type readCall struct {
	call
	gets    []pointRead
	results []pointResult
	arrived func(storage.Snapshot, error) // r.onSnapshot, bound once

	// phase decides which goroutine performs the reads: the receiver if the snapshot arrives before storage.Read
	// returns, otherwise a new goroutine, because the storage's worker must not be blocked.
	phase atomic.Int32
	snap  storage.Snapshot
	err   error
}

const (
	asking  int32 = iota // storage.Read has not returned
	waiting              // it has returned, and the snapshot has not arrived
	served               // the snapshot has arrived
)

func newReadCall() *readCall {
	r := &readCall{}
	r.arrived = r.onSnapshot
	r.submit = func() { _ = r.request() } // if this fails, the stream's other goroutines fail too
	return r
}

func (st *stream) newReadCall(from *caller, received time.Time) *readCall {
	r := st.server.reads.Get().(*readCall)
	r.ready(from, received)
	r.st, r.late = st, errReadLate
	r.gets, r.snap, r.err = r.gets[:0], nil, nil
	r.phase.Store(asking)
	return r
}

// issue starts the call. An error ends the stream.
func (r *readCall) issue() error {
	if !r.st.begin(&r.call) {
		return nil
	}
	return r.request()
}

// request requests the snapshot, and performs the reads if it arrives at once. An error ends the stream.
func (r *readCall) request() error {
	r.st.server.storage.Read(r.st.ctx, r.from.at, r.arrived)
	if r.phase.CompareAndSwap(asking, waiting) {
		return nil
	}
	return r.serve()
}

func (r *readCall) onSnapshot(snap storage.Snapshot, err error) {
	r.snap, r.err = snap, err
	if r.phase.Swap(served) == asking {
		return // request calls serve
	}
	if !r.st.spawn(func() { _ = r.serve() }) { // if this fails, the stream's other goroutines fail too
		r.release()
	}
}

// serve performs the reads and answers them. An error ends the stream.
func (r *readCall) serve() error {
	defer r.release()
	st := r.st
	if r.err == nil && !r.deadline.IsZero() && !time.Now().Before(r.deadline) {
		r.err = errReadLate
	}
	st.mu.Lock()
	if !st.take(&r.call) {
		r.unload()
		st.mu.Unlock()
		return nil
	}
	if r.err != nil {
		st.answerAll(&r.call, r.from.failure(r.err))
		r.unload()
		st.answered()
		st.mu.Unlock()
		return nil
	}
	st.mu.Unlock()
	return r.serveFrom(0)
}

// serveFrom performs and answers the reads in order, from index first on, and sends the collected answers
// whenever they are large.
func (r *readCall) serveFrom(first int) error {
	st := r.st
	snap := rawkv.At(r.from.rules, r.snap, st.server.now())
	for first < len(r.gets) {
		size, began := 0, time.Now()
		r.results = r.results[:0]
		for i := first; i < len(r.gets) && size < flushSize; i++ {
			result := r.gets[i].in(&snap, nil)
			r.results = append(r.results, result)
			size += len(result.value)
		}
		st.meters.reads.Add(began, usage.Amount{ReadBytes: uint64(size), ReadTime: time.Since(began)})
		r.answer(first)
		first += len(r.results)
		if err := st.flushLarge(); err != nil {
			return err
		}
	}
	r.ended(st.server, request.Failure{}, time.Since(r.received))
	return nil
}

// answer adds the results of the reads from index first on.
func (r *readCall) answer(first int) {
	st := r.st
	st.mu.Lock()
	defer st.mu.Unlock()
	st.addResults(r.results)
	if first+len(r.results) == len(r.gets) {
		r.unload()
	}
	st.answered()
}

// release closes the snapshot and keeps the call for another message. An error of Close does not invalidate
// the values that have been read.
func (r *readCall) release() {
	if r.snap != nil {
		_ = r.snap.Close()
		r.snap = nil
	}
	clear(r.gets)
	r.letGo()
	clear(r.results)
	r.st.server.reads.Put(r)
}
