package keyclient

import (
	"context"

	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// Backups and administrators work across keyspaces. So the calls of this file need a client without a
// keyspace, and each key includes its keyspace's prefix.

// Records returns the lock of a key, and its newest commit records with their values. A limit of 0 means all
// records.
func (c *Client) Records(ctx context.Context, key []byte, limit uint32) (*kvrpcpb.MvccInfo, error) {
	o := c.begin(ctx)
	o.option = atomicpb.WithRecordLimit(limit)
	resp, err := sendRaw[*kvrpcpb.MvccGetByKeyResponse](&o, key, func(to *kvrpcpb.Context) Request {
		return &kvrpcpb.MvccGetByKeyRequest{Context: to, Key: key}
	})
	return resp.GetInfo(), err
}

// Locks visits the locks in a range whose transactions began at or before a timestamp. It returns all waits
// for locks in the stores that lead the range, also those at other keys.
func (c *Client) Locks(ctx context.Context, in keyrange.Range, latest uint64, visit func(*kvrpcpb.LockInfo),
) (waits []*deadlock.WaitForEntry, err error) {
	o, asked, page := c.begin(ctx), make(map[uint64]bool), 1024
	for more := true; more; more = len(in.Start) > 0 && !in.Empty() {
		key := in.Start
		call, next, err := o.scanLocks(in, latest, page)
		for errcode.Of(err) == errcode.TooLarge && page > 1 { // a store refuses a large page, and never cuts it
			page /= 2
			call, next, err = o.scanLocks(in, latest, page)
		}
		if err != nil {
			return nil, err
		}
		in.Start = next
		for _, l := range call.Response.(*kvrpcpb.ScanLockResponse).Locks {
			visit(l)
		}
		if asked[call.store()] {
			continue
		}
		call, err = o.sendTo(key, func(to *kvrpcpb.Context) Request { return &kvrpcpb.GetLockWaitInfoRequest{Context: to} })
		if err != nil {
			return nil, err
		}
		if !asked[call.store()] { // another store answers if the leader has failed meanwhile
			waits = append(waits, call.Response.(*kvrpcpb.GetLockWaitInfoResponse).Entries...)
		}
		asked[call.store()] = true
	}
	return waits, nil
}

// scanLocks requests the first locks of a range from one region. next is the start of the following page.
func (o *operation) scanLocks(in keyrange.Range, latest uint64, limit int) (call *Call, next []byte, err error) {
	locate := func() (*route, error) { return o.locate(o.ctx, in.Start) }
	call, err = o.send(locate, func(r *route, to *kvrpcpb.Context) Request {
		next = r.End
		return &kvrpcpb.ScanLockRequest{
			Context: to, MaxVersion: latest, StartKey: in.Start, EndKey: in.End, Limit: uint32(limit),
		}
	})
	if err != nil {
		return nil, nil, err
	}
	resp := call.Response.(*kvrpcpb.ScanLockResponse)
	if len(resp.Locks) == limit {
		next = keyrange.After(resp.Locks[limit-1].Key)
	}
	return call, next, call.keyFailure(resp.Error)
}

func (c *Call) store() uint64 { return c.Request.GetContext().Peer.StoreId }

// Unlock removes a transaction's lock from a key, whatever the transaction's outcome is.
func (c *Client) Unlock(ctx context.Context, key []byte, start uint64) error {
	o := c.begin(ctx)
	call, err := o.sendTo(key, func(to *kvrpcpb.Context) Request { return gc.Unlock(key, start).In(to).(Request) })
	if err != nil {
		return err
	}
	return call.keyFailure(call.Response.(*kvrpcpb.CheckTxnStatusResponse).Error)
}

// Advance sends the requests of a sweep until the sweep has made progress or ended. After a failure, the
// sweep begins its page again: the keys of the failed request may no longer be in one region.
func (c *Client) Advance(ctx context.Context, s *gc.Sweep) error {
	o := c.begin(ctx)
	for done := s.Done(); s.Next() != nil && s.Done() == done; {
		key, err := memcomparable.DecodeKey(s.Next().Key)
		if err != nil {
			return err
		}
		r, err := o.routeOf(key)
		if err != nil {
			return err
		}
		calls := []Call{o.newCall(r, s.Next().In(o.target(r)).(Request))}
		c.env.Exchange(ctx, calls)
		answered, err := o.check(r, &calls[0])
		if answered {
			err = s.Answer(calls[0].Response, r.meta.EndKey)
		} else if err == nil {
			s.Again()
			err = o.retry()
		}
		if err != nil {
			return err
		}
	}
	return nil
}
