package server

import (
	"context"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/fields"
	"github.com/shoal-kv/shoal/proto/usage"
)

// This file handles the commands other than raw point reads and writes. Larger blind writes are submitted
// like point writes, but each in its own call. All others go through the executor, in task sets
// (batch_message.go). The receiver performs short ones; each that may take long or wait has its own
// goroutine.

// maxLongReads limits the number of long reads that one stream performs at the same time. The same limit
// applies separately to point reads that have their own goroutine.
const maxLongReads = 16

// These pools keep the memory of requests that are answered, for later ones: a task is larger than all else
// that a short command allocates. Only a get also reuses its message, because writes refer to theirs.
var (
	receivedGets   = sync.Pool{New: func() any { return newReceived(kvGet, new(kvrpcpb.GetRequest)) }}
	receivedOthers = sync.Pool{New: func() any { return newReceived(otherMethod, nil) }}
)

// receive returns a request into which a command can be decoded.
func receive(of method) (*received, message) {
	if of != kvGet {
		r, req := receivedOthers.Get().(*received), methods[of].request()
		r.of, r.req, r.spent = of, req, spent{}
		return r, req
	}
	r := receivedGets.Get().(*received)
	get := r.req.(*kvrpcpb.GetRequest)
	*get = kvrpcpb.GetRequest{Key: get.Key[:0]}
	return r, get
}

// recycle frees a request whose answer is encoded, unless another goroutine or a timer may still use it.
func (r *received) recycle() {
	switch {
	case r.moved:
	case r.of == kvGet:
		receivedGets.Put(r)
	default:
		receivedOthers.Put(r)
	}
}

// other adds a command that is not decoded yet to the message's task sets. An error ends the stream.
func (st *stream) other(c *frame, id uint64, received time.Time) error {
	var of method
	var body []byte
	err := fields.Each(c.whole, func(num protowire.Number, typ protowire.Type, field []byte, _ uint64) error {
		if typ == protowire.BytesType {
			of, body = methodOf(num), field
		}
		return nil
	})
	if err != nil || of == otherMethod {
		return st.special(c, id)
	}
	if err := st.callers.checkFields(body); err != nil {
		return st.refuseUndecoded(of, body, id, err)
	}
	r, req := receive(of)
	if err := st.callers.decode(req, body, id); err != nil {
		return err
	}
	if err := st.server.host.CheckCluster(req.GetContext()); err != nil {
		return err
	}
	r.from = st.ctx
	r.began, r.id, r.size, r.load = received, id, len(c.whole), st.callers.load(req.GetContext().GetRegionId())
	st.server.prepare(st.ctx, r, st.refusal, false)
	st.callers.count(r.kind(), len(body))
	if !r.task.Blind() && !st.startLoad(r) {
		r.task.Refuse(errRegionBehind)
	}
	switch {
	case r.task.Blind():
		st.callers.usage.of(of).noteKey(r.task.Uses.First(), req.GetContext().GetApiVersion())
		st.blind(r)
	case r.admitted.AsReader && !r.task.Refused(): // performAsReader would begin a refused task again
		r.moved = true
		st.spawn(func() {
			st.server.performAsReader(st.ctx, r)
			st.answer([]*request.Task{&r.task})
		})
	default:
		st.callers.sets.Add(&r.task, r.size)
	}
	return nil
}

// startLoad adds a request to its region's load. It returns false if there is no room for it.
func (st *stream) startLoad(r *received) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	r.loads = r.load.add(st.server, 1, r.size)
	return r.loads
}

// blind submits the writes of a blind task, which needs no further event, or answers a rejected one.
func (st *stream) blind(r *received) {
	t, step := &r.task, request.Answer
	st.server.executor.tell(func(x *request.Executor) { step = x.Start(t) })
	if step == request.Answer {
		st.answer([]*request.Task{t})
		return
	}
	w := st.newWriteCall(&caller{at: t.Target, maxDuration: t.MaxDuration, load: r.load, client: t.Client}, r.began)
	w.batch = append(w.batch, t.Result.Writes...)
	w.add(r.id, r.of, r.size)
	w.issue()
}

// answer implements client.
func (st *stream) answer(tasks []*request.Task) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.addAnswers(tasks)
	st.release(tasks)
	for _, t := range tasks {
		t.Owner.(*received).recycle()
	}
}

// answerLate implements client.
func (st *stream) answerLate(tasks []*request.Task) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.addAnswers(tasks)
}

// written implements client.
func (st *stream) written(tasks []*request.Task) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.release(tasks)
}

// addAnswers adds the answers of tasks. The caller holds mu.
func (st *stream) addAnswers(tasks []*request.Task) {
	read := 0
	for _, t := range tasks {
		r := t.Owner.(*received)
		st.server.ended(r)
		resp := t.Result.Response
		if r.lost() {
			resp = nil
		}
		before := len(st.answers.responses)
		_ = st.answers.addResponse(r.id, r.of, resp, t.Code) // it fails only if it cannot be encoded
		if page, ok := resp.(*atomicpb.Page); ok {
			t.Result.Response = nil
			page.Free()
		}
		size := len(st.answers.responses) - before
		st.server.countTagged(r, size, len(tasks))
		if !methods[r.of].writes {
			read += size
			r.admitted.Reads.Take(size)
		}
	}
	if read > 0 {
		countTasks(st.meters, time.Now(), usage.Amount{ReadBytes: uint64(read)}, tasks)
	}
	st.answered()
}

// release subtracts requests whose work has ended from their regions' load. The caller holds mu.
func (st *stream) release(tasks []*request.Task) {
	for _, t := range tasks {
		r := t.Owner.(*received)
		if r.loads {
			r.loads = false
			st.unload(r.load, 1, r.size)
		}
	}
}

// room implements client. A read that still waits for its snapshot does not occupy a place, and neither does
// a command with latches: it must not wait for a client that reads slowly. Point reads have their own places,
// because a long read keeps its place while it waits for a time slice.
func (st *stream) room(ctx context.Context, long bool) (leave func(), err error) {
	places := st.pointReads
	if long {
		places = st.longReads
	}
	select {
	case places <- struct{}{}:
		return func() { <-places }, nil
	case <-ctx.Done():
		return func() {}, ctx.Err()
	}
}

// undecodable returns the error that ends a stream if a request cannot be decoded.
func undecodable(id uint64, err error) error {
	if err == nil {
		return nil
	}
	return status.Errorf(codes.InvalidArgument, "request %d cannot be decoded: %v", id, err)
}

// special performs a request that has no command.
func (st *stream) special(c *frame, id uint64) error {
	req := &streamRequest{}
	if len(c.whole) > maxSpecial { // only its kind matters
		num, _, _ := protowire.ConsumeTag(c.whole)
		c.whole = protowire.AppendBytes(protowire.AppendTag(nil, num, protowire.BytesType), nil)
	}
	if err := req.Unmarshal(c.whole); err != nil {
		return undecodable(id, err)
	}
	switch cmd := req.Cmd.(type) {
	case *tikvpb.BatchCommandsRequest_Request_GetHealthFeedback:
		return st.answerHealth(id)
	case *tikvpb.BatchCommandsRequest_Request_Empty:
		return st.answerEmpty(id, cmd.Empty)
	default:
		return st.answerMessage(id, unsupported(req))
	}
}

func (st *stream) answerMessage(id uint64, resp marshaler) error {
	st.mu.Lock()
	defer st.mu.Unlock()
	err := st.answers.addMessage(id, resp)
	st.answered()
	return err
}

// delayed answers the test command after the requested time.
func (st *stream) delayed(req *tikvpb.BatchCommandsEmptyRequest) *streamResponse {
	timer := time.NewTimer(time.Duration(req.GetDelayTime()) * time.Millisecond)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-st.ctx.Done():
	}
	return emptyResponse(req.GetTestId())
}

func emptyResponse(testID uint64) *streamResponse {
	return &streamResponse{
		Cmd: &tikvpb.BatchCommandsResponse_Response_Empty{Empty: &tikvpb.BatchCommandsEmptyResponse{TestId: testID}},
	}
}
