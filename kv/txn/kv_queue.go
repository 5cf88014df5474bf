package txn

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/atomicpb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
)

// kvQueue asks for the turn to write a key that is a user's lock (kv/request/key_queue.go). It writes
// nothing, and ignores the locks of transactions: the waiter's own transaction resolves them.
type kvQueue struct {
	req atomicpb.QueueRequest
	// invalid is the reason why the request is rejected, or nil.
	invalid error
}

func newQueue(q *kvrpcpb.RawCoprocessorRequest) *kvQueue {
	c := new(kvQueue)
	switch err := c.req.Decode(q.Data); {
	case err != nil:
		c.invalid = invalid("the queue command cannot be decoded: %v", err)
	case len(c.req.Key) == 0 || c.req.Ticket == 0:
		c.invalid = invalid("a queue command needs a key and a ticket")
	case q.Context.GetReplicaRead() || q.Context.GetStaleRead():
		c.invalid = invalid("only a leader executes a queue command")
	}
	return c
}

// Needs counts the key as changed. A turn delays other writers, so it needs the same grant as a write.
func (c *kvQueue) Needs() (request.Needs, error) {
	users := [][]byte{c.req.Key}
	return request.Needs{
		Uses:    request.Uses{Keys: users, Changes: 1},
		Latches: users, Snapshot: true, Short: true, Version: keys.MaxTimestamp,
	}, c.invalid
}

func (c *kvQueue) Execute(_ context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	key, err := encodeKey(snap.Region(), c.req.Key)
	if err != nil {
		return request.Result{}, err
	}
	r := mvcc.NewReader(snap)
	value, _, err := r.Get(key, keys.MaxTimestamp)
	if _, err := splitError(err, r.Close()); err != nil {
		return request.Result{}, err
	}
	queued := &request.Queued{
		Key: key, Exists: value != nil, Ticket: c.req.Ticket, Action: c.req.Action, Respond: queueResponse,
	}
	return request.Result{Queued: queued}, nil
}

func queueResponse(answer atomicpb.QueueAnswer) request.Response {
	return &kvrpcpb.RawCoprocessorResponse{Data: answer.Encode()}
}

func (*kvQueue) Fail(f request.Failure) request.Response {
	return &kvrpcpb.RawCoprocessorResponse{RegionError: f.Region, Error: f.Text}
}
