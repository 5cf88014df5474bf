package keyclient

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// Queue sends a request to the queue at the leader of a key.
func (c *Client) Queue(ctx context.Context, q atomicpb.QueueRequest) (atomicpb.QueueAnswer, error) {
	o := c.begin(ctx)
	q.Key = c.full(q.Key)
	resp, err := sendRaw[*kvrpcpb.RawCoprocessorResponse](&o, q.Key, func(to *kvrpcpb.Context) Request {
		return queueRequest(to, q)
	})
	return atomicpb.DecodeQueueAnswer(resp.GetData()), err
}

// LeaveQueue removes a waiter from the queue of a key, in the background. It sends at most one request,
// because the store forgets the waiter soon in any case. The caller must not change the key afterwards.
func (c *Client) LeaveQueue(ctx context.Context, q atomicpb.QueueRequest) {
	q.Key, q.Action = c.full(q.Key), atomicpb.Leave
	r := c.regions.find(q.Key)
	if r == nil {
		return
	}
	c.env.Background(ctx, func(ctx context.Context) {
		o := c.begin(ctx)
		c.env.Exchange(ctx, []Call{{Request: queueRequest(o.target(r), q)}})
	})
}

func queueRequest(to *kvrpcpb.Context, q atomicpb.QueueRequest) Request {
	return &kvrpcpb.RawCoprocessorRequest{Context: to, CoprName: atomicpb.QueueName, Data: q.Encode()}
}
