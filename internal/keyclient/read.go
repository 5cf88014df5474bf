package keyclient

import (
	"bytes"
	"context"
	"math"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/atomicpb"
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
	r, spans := c.reader(ctx, s), make([]span, len(rows))
	for i := range rows {
		rows[i] = Row{Key: rows[i].Key}
		spans[i] = span{Range: keyrange.Range{Start: c.full(rows[i].Key)}, index: i}
	}
	build := func(in []span, to *kvrpcpb.Context) Request {
		return &kvrpcpb.BatchGetRequest{Context: to, Keys: keysOf(in), Version: s.TS, NeedCommitTs: true}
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

// Scan selects rows.
type Scan struct {
	keyrange.Range
	// With KeysOnly, the values are empty. Versions requests Row.Version.
	Reverse, KeysOnly, Versions bool
	// Limit is the greatest number of rows; 0 means all.
	Limit int
	// Steps is zero unless the rows are known to be small.
	Steps Steps
}

// Walk calls visit with the rows of a scan, step by step, until visit returns false or an error.
func (c *Client) Walk(ctx context.Context, s Snapshot, q Scan, visit func([]Row) (more bool, err error)) error {
	rest, wanted := c.fullRange(q.Range), q.Limit
	if wanted == 0 {
		wanted = math.MaxInt
	}
	for done := rest.Empty(); !done && wanted > 0; {
		limit := q.Steps.Next(wanted, stepBytes)
		rows, read, err := c.scanRegion(ctx, s, &q, rest, limit)
		if errcode.Of(err) == errcode.TooLarge && q.Steps.Shrink() {
			continue
		}
		if err != nil {
			return err
		}
		q.Steps.sawAll(rows)
		wanted -= len(rows)
		if more, err := visit(rows); !more || err != nil {
			return err
		}
		if q.Reverse {
			done, rest.End = bytes.Equal(read.Start, rest.Start), read.Start
		} else {
			done, rest.Start = bytes.Equal(read.End, rest.End), read.End
		}
	}
	return nil
}

// scanRegion reads up to limit rows from the first region of a scan. It returns the range that they cover.
func (c *Client) scanRegion(ctx context.Context, s Snapshot, q *Scan, rest keyrange.Range, limit int,
) (rows []Row, read keyrange.Range, err error) {
	r := c.reader(ctx, s)
	versions := q.Versions && !c.config.Raw
	if versions {
		r.option = atomicpb.WithVersions
	}
	locate := func() (*route, error) {
		if q.Reverse {
			return c.locateLast(ctx, rest)
		}
		return c.locate(ctx, rest.Start)
	}
	call, err := r.send(locate, func(in *route, to *kvrpcpb.Context) Request {
		read = rest.Intersect(in.Range)
		return c.scanRequest(to, s, q, read, limit)
	})
	if err != nil {
		return nil, read, err
	}
	pairs, err := pairsOf(call)
	if err != nil {
		return nil, read, err
	}
	if len(pairs) >= limit && q.Reverse {
		read.Start = bytes.Clone(keyOf(pairs[len(pairs)-1]))
	} else if len(pairs) >= limit {
		read.End = keyrange.After(keyOf(pairs[len(pairs)-1]))
	}
	rows, err = c.rowsOf(ctx, s, pairs, versions)
	return rows, read, err
}

func (c *Client) scanRequest(to *kvrpcpb.Context, s Snapshot, q *Scan, r keyrange.Range, limit int) Request {
	if q.Reverse {
		r.Start, r.End = r.End, r.Start
	}
	if c.config.Raw {
		return &kvrpcpb.RawScanRequest{
			Context: to, StartKey: r.Start, EndKey: r.End, Limit: uint32(limit), KeyOnly: q.KeysOnly, Reverse: q.Reverse,
		}
	}
	return &kvrpcpb.ScanRequest{
		Context: to, StartKey: r.Start, EndKey: r.End, Limit: uint32(limit), KeyOnly: q.KeysOnly, Reverse: q.Reverse,
		Version: s.TS,
	}
}

// pairsOf returns the pairs of a scan's answer. Each has a value or a lock.
func pairsOf(call *Call) ([]*kvrpcpb.KvPair, error) {
	resp, ok := call.Response.(*kvrpcpb.ScanResponse)
	if !ok {
		return call.Response.(*kvrpcpb.RawScanResponse).Kvs, nil
	}
	if resp.Error != nil && resp.Error.Locked == nil { // a lock here only repeats one of the pairs
		return nil, call.keyFailure(resp.Error)
	}
	for _, p := range resp.Pairs {
		if p.Error != nil && p.Error.Locked == nil {
			return nil, call.keyFailure(p.Error)
		}
	}
	return resp.Pairs, nil
}

func keyOf(p *kvrpcpb.KvPair) []byte {
	if lock := p.Error.GetLocked(); lock != nil {
		return lock.Key
	}
	return p.Key
}

// rowsOf returns the rows of a scan's pairs. It reads locked keys again, which resolves their locks, and also
// the keys whose versions a store of an earlier release has not returned.
func (c *Client) rowsOf(ctx context.Context, s Snapshot, pairs []*kvrpcpb.KvPair, versions bool) ([]Row, error) {
	rows := make([]Row, len(pairs))
	var again []Row
	var places []int
	for i, p := range pairs {
		rows[i] = Row{Key: c.user(keyOf(p)), Value: present(p.Value), Version: p.CommitTs}
		if p.Error != nil || versions && p.CommitTs == 0 {
			again, places = append(again, rows[i]), append(places, i)
		}
	}
	if len(again) == 0 {
		return rows, nil
	}
	if err := c.Fill(ctx, s, again); err != nil {
		return nil, err
	}
	for i, at := range places {
		rows[at] = again[i]
	}
	return slices.DeleteFunc(rows, func(r Row) bool { return r.Value == nil }), nil
}
