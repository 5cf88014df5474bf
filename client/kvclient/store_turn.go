package kvclient

import (
	"bytes"
	"context"
	"slices"

	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// storeTurn is a request's turn at the leader of a key that it reads and writes. The turns within one client
// do not protect it from other programs, whose blind writes of a hot key would make each of its attempts
// fail.
type storeTurn struct {
	client *Client
	// request has no Key if the request needs no turn, and no Ticket before the first turn.
	request atomicpb.QueueRequest
}

// newStoreTurn chooses the key that is most likely hot: that of an add, or else the first checked key that
// the request writes. The waiters for a lock have their own queue.
func (c *Client) newStoreTurn(r *Request) *storeTurn {
	t := &storeTurn{client: c}
	at := slices.IndexFunc(r.Ops, func(op Op) bool { return op.Kind == Add })
	if at < 0 {
		at = slices.IndexFunc(r.Ops, func(op Op) bool {
			return op.Kind != Get && slices.ContainsFunc(r.Checks, func(c Check) bool { return bytes.Equal(c.Key, op.Key) })
		})
	}
	if at >= 0 && !c.Raw() && len(r.leaseIDs()) == 0 {
		t.request = atomicpb.QueueRequest{Key: r.Ops[at].Key, Action: atomicpb.Wait, ForUpdate: true}
	}
	return t
}

// take waits for the turn. The turn only advises, and the next attempt reports an error that lasts.
func (t *storeTurn) take(ctx context.Context) {
	if t.request.Key == nil {
		return
	}
	if t.request.Ticket == 0 {
		t.request.Key, t.request.Ticket = bytes.Clone(t.request.Key), t.client.NewTicket()
	}
	for {
		if answer, err := t.client.keys.Queue(ctx, t.request); err != nil || answer != atomicpb.NotYet {
			return
		}
	}
}

// leave passes the turn on after a request that has not written. A write passes it on by itself.
func (t *storeTurn) leave(ctx context.Context) {
	if t.request.Ticket != 0 {
		t.client.keys.LeaveQueue(ctx, t.request)
	}
}
