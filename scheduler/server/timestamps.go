package server

import (
	"context"
	stderrors "errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/oracle"
)

// timestamps have their own sequencer, so that requests for timestamps wait for nothing else.
type timestamps struct {
	desk    sequencer
	machine *machine.Timestamps
	// latest is the latest allocated timestamp.
	latest atomic.Uint64
}

// timestamp allocates count timestamps and returns the last one. Errors are gRPC statuses.
func (t *term) timestamp(count uint32) (*pdpb.Timestamp, error) {
	ts := new(pdpb.Timestamp)
	next := func(at machine.Now) (save *machine.Save, err error) {
		ts.Physical, ts.Logical, save, err = t.timestamps.machine.Next(count, at)
		switch {
		case save != nil:
			t.metrics.TSOEvent("save_on_demand")
		case err == nil:
			t.timestamps.latest.Store(timestamp.Compose(ts.Physical, ts.Logical))
		}
		return save, err
	}
	err := t.timestamps.desk.allocate(next)
	for stderrors.Is(err, machine.ErrLater) {
		time.Sleep(time.Millisecond)
		err = t.timestamps.desk.allocate(next)
	}
	switch {
	case err == nil:
		return ts, nil
	case stderrors.Is(err, machine.ErrTooMany) && count == 0:
		return nil, status.Error(codes.Unknown,
			"[PD:tso:ErrGenerateTimestamp]generate timestamp failed, tso count should be positive")
	case stderrors.Is(err, machine.ErrTooMany):
		return nil, status.Errorf(codes.Unknown,
			"[PD:tso:ErrGenerateTimestamp]generate timestamp failed, tso count %d is above the limit of %d",
			count, oracle.MaxLogical-1)
	}
	return nil, unavailable(err)
}

// Tso serves one stream of requests for timestamps. It ends soon after the leadership, so that clients look
// for the next leader. Errors end the stream, because clients ignore errors in the headers of its answers.
func (s *service) Tso(stream pdpb.PD_TsoServer) error {
	s.awaitLeader(stream.Context())
	t := s.term.Load()
	if t == nil {
		return errNotLeader
	}
	answers := &tsoStream{server: s.Server, stream: stream}
	ended := make(chan error, 1)
	s.receivers.Go(func() { ended <- answers.serve() })
	err := answers.await(ended, t.leadership.Lost())
	if status.Code(err) == codes.Unavailable {
		s.awaitLeader(stream.Context())
	}
	if last := answers.end(); last != nil {
		_ = stream.Send(last) // it fails only when the client is gone
	}
	return err
}

// tsoStream answers the requests of one stream.
type tsoStream struct {
	server    *Server
	stream    pdpb.PD_TsoServer
	answering sync.Mutex
	over      bool // nothing may be sent any more
	// waited is true after a request has waited for the next leader. The request after it is the last one, and
	// the handler sends its answer together with the end of the stream: a client that reads the answer before
	// the end would send one more request, which fails.
	waited bool
	last   *pdpb.TsoResponse
}

// await returns the reason why the stream ends. After the leadership is lost, it waits until no request has
// come for a while.
func (s *tsoStream) await(ended <-chan error, lost <-chan struct{}) error {
	select {
	case err := <-ended:
		return err
	case <-lost:
	}
	for {
		select {
		case err := <-ended:
			return err
		case <-time.After(idleStreamsEndBy):
		}
		if s.answering.TryLock() { // else a request waits for the next leader
			s.over = true
			s.answering.Unlock()
			return errNotLeader
		}
	}
}

// end returns the last answer if it has not been sent yet.
func (s *tsoStream) end() *pdpb.TsoResponse {
	s.answering.Lock()
	defer s.answering.Unlock()
	s.over = true
	return s.last
}

// serve returns when the stream has ended. Each request is a batch, because clients collect their requests
// while one is in flight.
func (s *tsoStream) serve() error {
	for {
		req, err := s.stream.Recv()
		if stderrors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := s.answer(req); err != nil {
			return err
		}
	}
}

func (s *tsoStream) answer(req *pdpb.TsoRequest) error {
	s.answering.Lock()
	defer s.answering.Unlock()
	if s.over {
		return errNotLeader
	}
	began := time.Now()
	t, err := s.server.leads(req.GetHeader())
	var ts *pdpb.Timestamp
	if err == nil {
		ts, err = t.timestamp(req.GetCount())
	}
	switch {
	case err == nil:
		t.metrics.TSOAnswered(req.GetCount(), began)
		header := t.timestampHeader(req.GetHeader())
		return s.stream.Send(&pdpb.TsoResponse{Header: header, Count: req.GetCount(), Timestamp: ts})
	case status.Code(err) != codes.Unavailable:
		return err
	}
	next, failed := s.server.succeeded(s.stream.Context(), req)
	if failed != nil {
		s.server.log.Debug("the next leader did not answer for this one", zap.Error(failed))
		return err
	}
	if !s.waited {
		s.waited = true
		return s.stream.Send(next)
	}
	s.last = next
	return err
}

// GetMinTS returns a timestamp that is below all later ones.
func (s *service) GetMinTS(_ context.Context, req *pdpb.GetMinTSRequest) (*pdpb.GetMinTSResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	ts, err := t.timestamp(1)
	if err != nil {
		return nil, err
	}
	return &pdpb.GetMinTSResponse{
		Header:    t.header(),
		Timestamp: ts,
	}, nil
}
