package kvclient

import (
	"bytes"
	"context"
	"sync/atomic"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// commit writes rows in one transaction, unless one of them or of the keys in reads has changed after start.
// A row without a value deletes its key. repeated is keyclient.Commit.Repeated.
func (c *Client) commit(ctx context.Context, start uint64, writes []Row, reads [][]byte, repeated bool,
) (commitTS uint64, err error) {
	if ctx.Err() != nil {
		return 0, errcode.Errorf(errcode.Unavailable, "the time limit was over before the commit, and nothing was written: try again")
	}
	txn := c.keys.BeginWith(keyclient.Terms{Start: start, Age: c.age(start)})
	for _, row := range writes {
		txn.Replace(row.Key, row.Value)
	}
	for _, key := range reads {
		txn.Depend(key)
	}
	return txn.Commit(ctx, repeated)
}

var writeOps = map[Kind]atomicpb.Op{
	Put: atomicpb.Put, Delete: atomicpb.Delete, Add: atomicpb.Add, Max: atomicpb.Max, Min: atomicpb.Min,
}

// begin returns a transaction with the operations of a request that has no gets.
func (c *Client) begin(r *Request, terms keyclient.Terms) *keyclient.Txn {
	txn := c.keys.BeginWith(terms)
	for _, op := range r.Ops {
		w := keyclient.Write{Op: writeOps[op.Kind], Key: bytes.Clone(op.Key), Value: op.Value, By: op.By}
		_ = txn.Write(w) // the commit reports it
	}
	return txn
}

// writeRaw writes rows of different raw keys, each by itself. A row without a value deletes its key. If the
// request has read, it has only one key, and that is written only if it still has its row in before.
func (c *Client) writeRaw(ctx context.Context, r *Request, writes, before []Row) error {
	ttl, err := c.rawTTL(ctx, r, before)
	if err != nil {
		return err
	}
	var expected *keyclient.Row
	if len(before) > 0 {
		expected = &keyclient.Row{Value: before[0].Value}
	}
	var partial atomic.Bool
	err = each(len(writes), func(i int) error {
		err := c.keys.RawWrite(ctx, keyclient.Row{Key: writes[i].Key, Value: writes[i].Value}, expected, ttl)
		if err == nil || errcode.Of(err) == errcode.Undetermined {
			partial.Store(true)
		}
		return err
	})
	if err != nil && partial.Load() && errcode.Of(err) != errcode.Undetermined {
		return errcode.Errorf(errcode.Undetermined, "only some of the keys were written: %v", err)
	}
	return err
}
