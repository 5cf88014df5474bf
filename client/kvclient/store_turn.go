package kvclient

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// StoreTurn is a transaction's turn at the leader of a key that it reads and writes. Turns within one client
// are not enough: blind writes of a hot key by other programs would still make each attempt of the
// transaction fail.
type StoreTurn struct {
	client *Client
	// request has a Key while the transaction has the turn. Its Ticket stays for all attempts.
	request atomicpb.QueueRequest
}

// NewStoreTurn sends no request.
func (c *Client) NewStoreTurn() StoreTurn { return StoreTurn{client: c} }

// Key returns the key at which the transaction has the turn, or nil.
func (t *StoreTurn) Key() []byte { return t.request.Key }

// Take waits for the turn at a key, and reports whether the store has granted it. Take drops errors: the turn
// is only advisory, and the transaction's next attempt reports any error that persists.
func (t *StoreTurn) Take(ctx context.Context, key []byte) bool {
	ticket := cmp.Or(t.request.Ticket, t.client.newTicket())
	t.request = atomicpb.QueueRequest{Key: bytes.Clone(key), Ticket: ticket, Action: atomicpb.Wait, ForUpdate: true}
	for {
		switch answer, err := t.client.keys.Queue(ctx, t.request); {
		case answer == atomicpb.Turn:
			return true
		case err != nil || answer == atomicpb.NotQueued:
			t.Leave(ctx)
			return false
		}
	}
}

// NoteWritten records that the store has passed the turn on, as it does at a write of the key.
func (t *StoreTurn) NoteWritten() { t.request.Key = nil }

// Leave passes the turn on, if the transaction has it.
func (t *StoreTurn) Leave(ctx context.Context) {
	if t.request.Key != nil {
		t.client.keys.LeaveQueue(ctx, t.request)
		t.request.Key = nil
	}
}

// hotKey returns the key of a request that is most likely hot: that of an add, or else the first checked key
// that it writes. It returns nil if the request takes no turn. The waiters for a lock have their own queue.
func (c *Client) hotKey(r *Request) []byte {
	at := slices.IndexFunc(r.Ops, func(op Op) bool { return op.Kind.Computes() })
	if at < 0 {
		at = slices.IndexFunc(r.Ops, func(op Op) bool {
			return op.Kind != Get && slices.ContainsFunc(r.Checks, func(c Check) bool { return bytes.Equal(c.Key, op.Key) })
		})
	}
	if at >= 0 && !c.Raw() && len(r.leaseIDs()) == 0 {
		return r.Ops[at].Key
	}
	return nil
}
