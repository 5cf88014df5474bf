package txn

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// kvQueue asks for the turn to write a key (kv/request/key_queue.go). It writes nothing, and ignores the
// locks of transactions: the waiter's own transaction resolves them.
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
	needs := request.Needs{Snapshot: true, Short: true, Version: keys.MaxTimestamp}
	needs.Uses = request.Uses{Keys: users, Changes: 1}
	if !c.req.ForUpdate { // else it reads nothing, and the snapshot only shows that this store leads the key
		needs.Latches = users
	}
	return needs, c.invalid
}

func (c *kvQueue) Execute(_ context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	key, err := encodeKey(snap.Region(), c.req.Key)
	if err != nil {
		return request.Result{}, err
	}
	queued := &request.Queued{QueueRequest: c.req, Encoded: key, Respond: queueResponse}
	if !c.req.ForUpdate {
		queued.Held, err = exists(snap, key)
	}
	return request.Result{Queued: queued}, err
}

// exists reports whether an encoded key has a committed value.
func exists(snap storage.Snapshot, key []byte) (bool, error) {
	r := mvcc.NewReader(snap)
	value, _, err := r.Get(key, keys.MaxTimestamp)
	_, err = splitError(err, r.Close())
	return value != nil, err
}

func queueResponse(answer atomicpb.QueueAnswer) request.Response {
	return &kvrpcpb.RawCoprocessorResponse{Data: answer.Encode()}
}

func (*kvQueue) Fail(f request.Failure) request.Response {
	return &kvrpcpb.RawCoprocessorResponse{RegionError: f.Region, Error: f.Text}
}
