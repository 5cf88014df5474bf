package kvclient

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikvrpc"
	"golang.org/x/sync/errgroup"
)

// Row is a key with its value.
type Row struct {
	// Value is nil if the key is absent.
	Key, Value []byte
	// Version is empty if the key is absent. It is comparable only with other versions of the same key.
	Version string
	// TTL is the remaining time of the value in seconds, if Get was asked for it; 0 if it never expires.
	TTL uint64
}

func (r *Row) size() int { return len(r.Key) + len(r.Value) }

// Memory returns about the number of bytes that the row occupies.
func (r *Row) Memory() int { return r.size() + rowCost }

const rowCost = 128

// Admit is called while a request reads, with the memory of its rows so far. Its error ends the request
// before anything is written. It may be nil.
type Admit func(bytes int) error

func (a Admit) rows(n, size int) error {
	if a == nil {
		return nil
	}
	return a(size + n*rowCost)
}

// TxnVersion returns the version of a value that a transaction has committed.
func TxnVersion(commitTS uint64) string { return strconv.FormatUint(commitTS, 10) }

// RawVersion returns the version of a raw value, which may be nil. Raw keys have no history, so a key that
// gets an earlier value again also has its earlier version.
func RawVersion(value []byte) string {
	if value == nil {
		return ""
	}
	sum := sha256.Sum256(value)
	return hex.EncodeToString(sum[:16])
}

// Level selects the state that a read sees. The zero value is a linearizable read.
type Level struct {
	// At is the timestamp of a snapshot, or 0.
	At uint64
	// Stale lets any replica answer. Without At, the snapshot is the newest one that all reachable stores have,
	// unless it is older than MaxStale, which may be 0, or than SafePoint.
	Stale    bool
	MaxStale time.Duration
	// SafePoint is the oldest timestamp at which the keys can be read, or 0.
	SafePoint uint64
}

// Snapshot is the state that reads see. It is the zero value for raw keys, whose reads see the present.
type Snapshot struct {
	TS    uint64
	Stale bool
	Age   time.Duration
}

// Snapshot returns the snapshot of a level.
func (c *Client) Snapshot(ctx context.Context, l Level) (Snapshot, error) {
	switch {
	case c.Raw() && l.At != 0:
		return Snapshot{}, Errorf(Unsupported, "raw keys have no old versions, and cannot be read at a timestamp")
	case c.Raw():
		return Snapshot{}, nil
	case l.At != 0 && l.At < l.SafePoint:
		return Snapshot{}, Errorf(TooOld,
			"timestamp %d precedes a gc, a restore or the keyspace, and the oldest one is %d: scan again", l.At, l.SafePoint)
	case l.At != 0:
		return Snapshot{TS: l.At, Stale: l.Stale, Age: c.age(ctx, l.At)}, c.checkPast(ctx, l.At)
	case l.Stale:
		ts := c.closed.least(ctx, l.SafePoint)
		if age := c.age(ctx, ts); ts != 0 && (l.MaxStale == 0 || age <= l.MaxStale) {
			return Snapshot{TS: ts, Stale: true, Age: age}, nil
		}
	}
	ts, err := c.Timestamp(ctx)
	return Snapshot{TS: ts}, err
}

// checkPast returns an error for a timestamp of the future, below which transactions could still commit.
func (c *Client) checkPast(ctx context.Context, ts uint64) error {
	known, err := c.txn.GetOracle().GetLowResolutionTimestamp(ctx, &oracle.Option{TxnScope: oracle.GlobalTxnScope})
	if err != nil || known < ts {
		known, err = c.Timestamp(ctx)
	}
	if err == nil && known < ts {
		return Errorf(Invalid, "timestamp %d is in the future: the cluster is at %d", ts, known)
	}
	return err
}

// age uses the scheduler's last timestamp and the time since it arrived. This machine's clock may be wrong.
func (c *Client) age(ctx context.Context, ts uint64) time.Duration {
	now, err := c.txn.GetOracle().GetStaleTimestamp(ctx, oracle.GlobalTxnScope, 0)
	if err != nil { // it has had a timestamp since it was opened
		return time.Since(oracle.GetTimeFromTS(ts))
	}
	return max(0, oracle.GetTimeFromTS(now).Sub(oracle.GetTimeFromTS(ts)))
}

// steps chooses how many rows a read requests at a time. Their size is unknown, and 1,000 values of 8 MiB
// would exhaust the memory. So it begins with a few rows, and requests more while they are small.
type steps struct{ last, largest int }

const firstStep, stepGrowth, longestStep = 4, 8, 4096

// next returns the size of the next step, for a read that may still return so many rows and bytes.
func (s *steps) next(rows, bytes int) int {
	s.last = min(max(firstStep, s.last*stepGrowth), longestStep, rows, max(bytes, 0)/max(s.largest, 1)+1)
	return s.last
}

// saw notes the rows of a step, and returns their size.
func (s *steps) saw(rows []Row) (size int) {
	for i := range rows {
		size, s.largest = size+rows[i].size(), max(s.largest, rows[i].size())
	}
	return size
}

// Get returns the row of a key; a receipt counts as absent. ttl requests the TTL of the value, which costs
// another read.
func (c *Client) Get(ctx context.Context, s Snapshot, key []byte, ttl bool) (Row, error) {
	if !c.Raw() && IsReceipt(key) {
		return Row{Key: key}, nil
	}
	rows := []Row{{Key: key}}
	if err := c.fill(ctx, s, rows); err != nil || rows[0].Value == nil || !ttl {
		return rows[0], err
	}
	if !c.Raw() {
		var err error
		rows[0].TTL, err = c.remainingTTL(ctx, s, rows[0])
		return rows[0], err
	}
	ctx, t := withTrace(ctx)
	res, err := call[kvrpcpb.RawGetKeyTTLResponse](ctx, c, key, tikvrpc.CmdGetKeyTTL,
		&kvrpcpb.RawGetKeyTTLRequest{Key: key})
	if rows[0].TTL = res.GetTtl(); res.GetNotFound() { // it has expired or was deleted since the get
		return Row{Key: key}, nil
	}
	return rows[0], t.explain(err)
}

// getAll returns a row for each key.
func (c *Client) getAll(ctx context.Context, s Snapshot, keys [][]byte, admit Admit) ([]Row, error) {
	rows, size, step := make([]Row, len(keys)), 0, steps{}
	for i, key := range keys {
		rows[i].Key = key
	}
	for rest := rows; len(rest) > 0; {
		part := rest[:step.next(len(rest), MaxBytes-size)]
		if err := c.fill(ctx, s, part); err != nil {
			return nil, err
		}
		if size, rest = size+step.saw(part), rest[len(part):]; size > MaxBytes && len(rows) > 1 {
			return nil, errReadsTooMuch
		}
		if err := admit.rows(len(rows), size); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

var errReadsTooMuch = Errorf(TooLarge, "the keys and values that the request reads have more than %d MiB: divide it",
	MaxBytes>>20)

// fill reads the values and versions of rows.
func (c *Client) fill(ctx context.Context, s Snapshot, rows []Row) error {
	ctx, t := withTrace(ctx)
	if c.Raw() {
		return t.explain(each(len(rows), func(i int) error { return c.fillRaw(ctx, &rows[i]) }))
	}
	snapshot := c.txn.GetSnapshot(s.TS)
	if s.Stale {
		snapshot.SetIsStalenessReadOnly(true)
		snapshot.SetReplicaRead(kv.ReplicaReadMixed)
	}
	set := func(r *Row, found kv.ValueEntry) {
		if len(found.Value) > 0 {
			r.Value, r.Version = found.Value, TxnVersion(found.CommitTS)
		}
	}
	if len(rows) == 1 { // the stores answer a get sooner than a batch
		found, err := snapshot.Get(ctx, rows[0].Key, kv.WithReturnCommitTS())
		set(&rows[0], found)
		if tikverr.IsErrNotFound(err) {
			return nil
		}
		return t.explain(err)
	}
	keys := make([][]byte, len(rows))
	for i := range rows {
		keys[i] = rows[i].Key
	}
	found, err := snapshot.BatchGet(ctx, keys, kv.WithReturnCommitTS())
	for i := range rows {
		set(&rows[i], found[string(rows[i].Key)])
	}
	return t.explain(err)
}

func (c *Client) fillRaw(ctx context.Context, r *Row) error {
	res, err := call[kvrpcpb.RawGetResponse](ctx, c, r.Key, tikvrpc.CmdRawGet, &kvrpcpb.RawGetRequest{Key: r.Key})
	if err == nil && !res.NotFound {
		r.Value = present(res.Value)
		r.Version = RawVersion(r.Value)
	}
	return err
}

// present returns a value that exists. Protobuf decodes an empty one as nil.
func present(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// each calls do with 0 to n-1, concurrently, and returns the first error. TiKV's client combines concurrent
// requests into one message.
func each(n int, do func(i int) error) error {
	if n == 1 {
		return do(0)
	}
	var group errgroup.Group
	group.SetLimit(128)
	for i := range n {
		group.Go(func() error { return do(i) })
	}
	return group.Wait()
}
