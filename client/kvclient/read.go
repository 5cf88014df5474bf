package kvclient

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/timestamp"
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

// TimestampOf is the inverse of TxnVersion. It returns 0 for the version of an absent key.
func TimestampOf(version string) uint64 {
	commitTS, _ := strconv.ParseUint(version, 10, 64)
	return commitTS
}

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
	// SafePoint is the oldest timestamp at which the keys can be read, or 0 (Options.KnowsSafePoint).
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
		return Snapshot{}, errcode.Errorf(errcode.Unsupported, "raw keys have no old versions, and cannot be read at a timestamp")
	case c.Raw():
		return Snapshot{}, nil
	case l.At != 0:
		if err := c.checkKept(ctx, l); err != nil {
			return Snapshot{}, err
		}
		return Snapshot{TS: l.At, Stale: l.Stale, Age: c.age(l.At)}, c.checkPast(ctx, l.At)
	case l.Stale:
		ts := c.closed.least(ctx, l.SafePoint)
		// On a standby, a closed timestamp may be in the middle of a round.
		if age := c.age(ts); ts != 0 && !c.conn.Standby() && (l.MaxStale == 0 || age <= l.MaxStale) {
			return Snapshot{TS: ts, Stale: true, Age: age}, nil
		}
	}
	ts, err := c.Timestamp(ctx)
	return Snapshot{TS: ts}, err
}

// checkKept returns an error for a timestamp whose history is gone.
func (c *Client) checkKept(ctx context.Context, l Level) error {
	oldest, err := c.safePoint(ctx)
	if oldest = max(oldest, l.SafePoint); err == nil && l.At < oldest {
		return errcode.Errorf(errcode.TooOld,
			"timestamp %d precedes a gc, a restore or the keyspace, and the oldest one is %d: scan again", l.At, oldest)
	}
	return err
}

// checkPast returns an error for a timestamp of the future, below which transactions could still commit.
func (c *Client) checkPast(ctx context.Context, ts uint64) (err error) {
	known, _ := c.conn.Newest()
	if known < ts {
		known, err = c.Timestamp(ctx)
	}
	if err == nil && known < ts {
		return errcode.Errorf(errcode.Invalid, "timestamp %d is in the future: the cluster is at %d", ts, known)
	}
	return err
}

// age uses the scheduler's last timestamp and the time since it arrived. This machine's clock may be wrong.
func (c *Client) age(ts uint64) time.Duration {
	newest, since := c.conn.Newest()
	return max(0, between(ts, newest)+since)
}

// between returns the time from one timestamp to another.
func between(from, to uint64) time.Duration {
	return time.Duration(timestamp.Physical(to)-timestamp.Physical(from)) * time.Millisecond
}

func (s Snapshot) forKeys() keyclient.Snapshot { return keyclient.Snapshot{TS: s.TS, Stale: s.Stale} }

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
	remaining, found, err := c.keys.RawTTL(ctx, key)
	if rows[0].TTL = remaining; !found { // it has expired or was deleted since the get
		return Row{Key: key}, nil
	}
	return rows[0], err
}

// getAll returns a row for each key.
func (c *Client) getAll(ctx context.Context, s Snapshot, keys [][]byte, admit Admit) ([]Row, error) {
	rows, size, step := make([]Row, len(keys)), 0, keyclient.Steps{}
	for i, key := range keys {
		rows[i].Key = key
	}
	for rest := rows; len(rest) > 0; {
		part := rest[:step.Next(len(rest), MaxBytes-size)]
		if err := c.fill(ctx, s, part); err != nil {
			return nil, err
		}
		if size, rest = size+noteStep(&step, part), rest[len(part):]; size > MaxBytes && len(rows) > 1 {
			return nil, errReadsTooMuch
		}
		if err := admit.rows(len(rows), size); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

var errReadsTooMuch = errcode.Errorf(errcode.TooLarge, "the keys and values that the request reads have more than %d MiB: divide it",
	MaxBytes>>20)

// noteStep is Steps.Saw for rows of this package.
func noteStep(step *keyclient.Steps, rows []Row) (size int) {
	for i := range rows {
		size += step.Saw(rows[i].size())
	}
	return size
}

// fill reads the values and versions of rows.
func (c *Client) fill(ctx context.Context, s Snapshot, rows []Row) error {
	if c.Raw() {
		return each(len(rows), func(i int) (err error) {
			rows[i].Value, err = c.keys.RawGet(ctx, rows[i].Key)
			rows[i].Version = RawVersion(rows[i].Value)
			return err
		})
	}
	found := make([]keyclient.Row, len(rows))
	for i := range rows {
		found[i].Key = rows[i].Key
	}
	if err := c.keys.Fill(ctx, s.forKeys(), found); err != nil {
		return err
	}
	for i, row := range found {
		if row.Value != nil {
			rows[i].Value, rows[i].Version = row.Value, TxnVersion(row.Version)
		}
	}
	return nil
}

// present returns a value that exists. Protobuf decodes an empty one as nil.
func present(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// each calls do with 0 to n-1, concurrently, and returns the first error. Concurrent requests to a store
// share a message.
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
