package keyclient

import (
	"bytes"
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Snapshot is the state that a read sees. It is the zero value for raw keys, whose reads see the present.
type Snapshot struct {
	TS uint64
	// Stale lets any replica answer that has all data up to TS.
	Stale bool
}

// Row is a key with its value, which is nil if the key is absent.
type Row struct {
	Key, Value []byte
	// Version is the commit timestamp of the value. A scan sets it only with Scan.Versions.
	Version uint64
}

// reader is an operation that reads a snapshot.
type reader struct {
	operation
	ts uint64
	// waits counts the times that it has met the lock of a running transaction.
	waits int
}

func (c *Client) reader(ctx context.Context, s Snapshot) *reader {
	return &reader{operation: operation{Client: c, ctx: ctx, stale: s.Stale}, ts: s.TS}
}

// meet resolves locks, and pauses if one of their transactions may still change what the snapshot sees.
func (r *reader) meet(locks ...*kvrpcpb.LockInfo) error {
	passed, running, err := r.resolve(r.ctx, locks, r.ts)
	r.passed = append(slices.Clip(r.passed), passed...)
	if err != nil || running == nil {
		return err
	}
	r.why = r.lockedBy(running)
	r.waits++
	return r.pause(r.waits)
}

// present returns a value that exists. Protobuf decodes an empty one as nil.
func present(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// Get returns the row of a key.
func (c *Client) Get(ctx context.Context, s Snapshot, key []byte) (Row, error) {
	r, full := c.reader(ctx, s), c.full(key)
	for {
		call, err := r.sendTo(full, func(to *kvrpcpb.Context) Request {
			return &kvrpcpb.GetRequest{Context: to, Key: full, Version: s.TS, NeedCommitTs: true}
		})
		if err != nil {
			return Row{}, err
		}
		resp := call.Response.(*kvrpcpb.GetResponse)
		switch lock := resp.Error.GetLocked(); {
		case lock != nil:
			err = r.meet(lock)
		case resp.Error != nil || resp.NotFound:
			return Row{Key: key}, call.keyFailure(resp.Error)
		default:
			return Row{Key: key, Value: present(resp.Value), Version: resp.CommitTs}, nil
		}
		if err != nil {
			return Row{}, err
		}
	}
}

// Fill reads the values and versions of rows, whose keys may repeat.
func (c *Client) Fill(ctx context.Context, s Snapshot, rows []Row) (err error) {
	if len(rows) == 1 { // stores answer a get sooner than a batch
		rows[0], err = c.Get(ctx, s, rows[0].Key)
		return err
	}
	return c.reader(ctx, s).fill(rows)
}

// fill reads rows with batch gets.
func (r *reader) fill(rows []Row) error {
	spans := make([]span, len(rows))
	for i := range rows {
		rows[i] = Row{Key: rows[i].Key}
		spans[i] = span{Range: keyrange.Range{Start: r.full(rows[i].Key)}, index: i}
	}
	build := func(in []span, to *kvrpcpb.Context) Request {
		return &kvrpcpb.BatchGetRequest{Context: to, Keys: keysOf(in), Version: r.ts, NeedCommitTs: true}
	}
	return r.sendAll(spans, build, func(in []span, call *Call) ([]span, error) { return r.filled(rows, in, call) })
}

// filled copies the pairs of a batch get, which are in the order of its keys. It returns the locked keys.
func (r *reader) filled(rows []Row, in []span, call *Call) (again []span, err error) {
	resp := call.Response.(*kvrpcpb.BatchGetResponse)
	if resp.Error != nil && resp.Error.Locked == nil {
		return nil, call.keyFailure(resp.Error)
	}
	var locks []*kvrpcpb.LockInfo
	for _, p := range resp.Pairs {
		key, lock := p.Key, p.Error.GetLocked()
		if lock != nil {
			key = lock.Key
		} else if p.Error != nil {
			return nil, call.keyFailure(p.Error)
		}
		at := slices.IndexFunc(in, func(s span) bool { return bytes.Equal(s.Start, key) })
		if at < 0 {
			return nil, errcode.Errorf(errcode.Unavailable, "a store has answered with a key that was not requested")
		}
		if lock != nil {
			locks, again = append(locks, lock), append(again, in[at])
		} else {
			row := &rows[in[at].index]
			row.Value, row.Version = present(p.Value), p.CommitTs
		}
		in = in[at+1:]
	}
	if len(locks) > 0 {
		err = r.meet(locks...)
	}
	return again, err
}
