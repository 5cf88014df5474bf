package server

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/tag"
	"github.com/shoal-kv/shoal/proto/usage"
)

// received is a request that is being served.
type received struct {
	of   method
	req  request.Request
	task request.Task
	// tag is empty for most requests. It is set with the task.
	tag []byte
	// from is the context of the call or stream, which names the client.
	from context.Context
	// woken receives the step with which the task is woken.
	woken chan request.Step
	wake  func(request.Step)

	// began is the time of the request's arrival. spent is set when the request is answered.
	began time.Time
	spent spent
	// id, size and load are for a command in a stream: its ID there, its encoded size, and the load of its
	// region. loads is set while the command counts in that load.
	id    uint64
	size  int
	load  *regionLoad
	loads bool
	// admitted is what remains to be checked of the request.
	admitted commands.Admission
	// moved is set if the request has waited, or has had a goroutine of its own other than as a short scan.
	moved bool
}

func newReceived(of method, req request.Request) *received {
	r := &received{of: of, req: req, woken: make(chan request.Step, 1), began: time.Now()}
	r.wake = func(step request.Step) {
		select {
		case r.woken <- step:
		default: // the executor's mutex is held, so a blocking send would silently stop all requests
			panic("T33: a task was woken twice in one wait")
		}
	}
	return r
}

// newTask creates the request's task.
func (s *Server) newTask(r *received) *request.Task {
	s.expect(r.req.GetContext())
	t := commands.ReuseTask(&s.rules, &r.task, r.req, s.now())
	t.Owner, t.Wake, r.tag = r, r.wake, tag.Of(r.req.GetContext())
	return t
}

// kind returns the method under which metrics, usage and the slow log count the request, once it has a task.
// Three requests travel as kvAtomic, and neither a wait in a queue nor a validation must look like a commit.
func (r *received) kind() method {
	if r.of != kvAtomic {
		return r.of
	}
	q, _ := r.req.(*kvrpcpb.RawCoprocessorRequest)
	switch {
	case q.GetCoprName() == atomicpb.QueueName:
		return kvQueue
	case r.task.Uses.Changes == 0:
		return kvValidate
	}
	return kvAtomic
}

// keyspaceOf returns the keyspace of one of the request's keys, or usage.NoKeyspace.
func (r *received) keyspaceOf(key []byte) uint32 {
	if id, ok := keyspace.IDOf(key); ok && r.req.GetContext().GetApiVersion() == keyspace.V2 {
		return id
	}
	return usage.NoKeyspace
}

// lost reports whether the client of a transaction must see a broken connection instead of an answer, because
// the outcome of its write is unknown. T10: the client then repeats the command, and the answer to the
// repeated command has the outcome. After a region error, the client might report a failure although the
// write was applied.
func (r *received) lost() bool {
	return r.task.Undetermined && methods[r.of].data == registration.TxnData
}

// singleCall is the client of one task. Its goroutine performs all steps that may wait.
type singleCall struct {
	over chan struct{}
	next chan func()
}

func (c *singleCall) answer([]*request.Task)     { close(c.over) }
func (c *singleCall) answerLate([]*request.Task) { close(c.over) }
func (c *singleCall) written([]*request.Task)    {}
func (c *singleCall) flushLarge() error          { return nil }
func (c *singleCall) spawn(fn func()) bool       { c.next <- fn; return true }

func (c *singleCall) room(context.Context, bool) (leave func(), err error) { return func() {}, nil }

// perform performs a request, and returns its response. If ctx ends first, the response shows whether the
// request may still be applied.
func (s *Server) perform(ctx context.Context, r *received) request.Response {
	r.from = ctx
	c := &singleCall{over: make(chan struct{}), next: make(chan func(), 1)}
	s.newRun(ctx, request.Alone(&r.task), c, r.began).Begin()
	for {
		select {
		case <-c.over:
			return r.task.Result.Response
		case fn := <-c.next:
			fn()
		}
	}
}

// unary serves a gRPC call. R is the type of the method's response. ctx may be nil in programs that call the
// methods directly.
func unary[R request.Response](ctx context.Context, s *Server, of method, req request.Request) (resp R, err error) {
	if ctx == nil {
		ctx = context.Background()
	}
	if err := s.host.CheckCluster(req.GetContext()); err != nil {
		s.metrics.done(of, 1, 0, request.Failure{Text: err.Error()})
		return resp, err
	}
	r := newReceived(of, req)
	s.prepare(ctx, r, forwarded(ctx), true)
	if r.admitted.AsReader {
		resp = s.performAsReader(ctx, r).(R)
	} else {
		resp = s.endAsyncCommit(ctx, r, s.perform(ctx, r)).(R)
	}
	s.ended(r)
	s.countCall(ctx, r, resp)
	if r.lost() {
		return resp, status.Error(codes.Unavailable, region.ErrUndetermined.Error())
	}
	return resp, s.restate(ctx, req, resp)
}
