package kvclient

import (
	"cmp"
	"context"
	"encoding/binary"
	stderrors "errors"
	"net/http"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	stored "github.com/shoal-kv/shoal/proto/receipt"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A consumer is a watch with a name. This file has its rules, for package shoal and for the gateway.
//
// Its position is a row in its keyspace, so the transaction that handles a batch can also acknowledge it. The
// row names the session that may do so. A successor writes its own session there, and therefore conflicts
// with each acknowledgement of its predecessor that has not committed yet.
//
// The scheduler holds gc for a copy of the position. Only a position that was read from the row is reported,
// and a new row is reported before it is written. So the hold covers the row at all times.

// reportEvery is the distance between the timestamps of two batches at which a consumer reports its position.
const reportEvery = 30 * time.Second

// consumerRow is the value of a consumer's key, in big endian. It is small enough for a full keyspace.
type consumerRow struct {
	Session, Position uint64
	HoldSeconds       int64
}

func consumerKey(name string) []byte { return []byte(stored.ConsumerPrefix + name) }

// readConsumer returns the zero value if there is no row. TiKV's clients can write anything there, so a
// malformed row counts as absent.
func readConsumer(ctx context.Context, txn *keyclient.Txn, name string) (row consumerRow, err error) {
	rows := []keyclient.Row{{Key: consumerKey(name)}}
	if err = txn.Fill(ctx, rows); err == nil && len(rows[0].Value) == binary.Size(row) {
		_, err = binary.Decode(rows[0].Value, binary.BigEndian, &row)
	}
	return row, err
}

func writeConsumer(txn *keyclient.Txn, name string, row consumerRow) {
	value, _ := binary.Append(nil, binary.BigEndian, row) // all fields have a fixed size
	txn.Replace(consumerKey(name), value)
}

// ownSession returns a session as the row has it. A restore or a standby copies the row to another cluster,
// where the cursors of the source must not acknowledge anything: their changes may not exist there.
func (c *Client) ownSession(session uint64) uint64 { return session ^ c.Scheduler().ClusterID() }

// readOwn returns the row of a consumer, unless the cursor's session has lost the name.
func (c *Client) readOwn(ctx context.Context, txn *keyclient.Txn, at Cursor) (consumerRow, error) {
	row, err := readConsumer(ctx, txn, at.Name)
	switch {
	case err != nil:
	case row.Position == 0:
		err = errcode.Errorf(errcode.Fenced, "consumer %q was deleted, so this watch has ended", at.Name)
	case row.Session != c.ownSession(at.Session):
		err = errcode.Errorf(errcode.Fenced, "another watch has taken the name of consumer %q, or the cluster was "+
			"restored: end this watch", at.Name)
	}
	return row, err
}

// update runs a transaction until it has a final result.
func (c *Client) update(ctx context.Context, fn func(*keyclient.Txn) error) error {
	repeated := false
	_, err := c.repeat(ctx, func() (Result, error) {
		txn := c.keys.Begin()
		err := fn(txn)
		if err == nil {
			_, err = txn.Commit(ctx, repeated)
		}
		repeated = true
		return Result{}, err
	})
	return overtaken(err)
}

// overtaken replaces the error of a transaction that a gc has passed while it ran. TooOld would make the
// caller give up a consumer that has lost nothing.
func overtaken(err error) error {
	if errcode.Of(err) == errcode.TooOld {
		return errcode.Errorf(errcode.Unavailable, "a gc has ended the request, which has written nothing: try again")
	}
	return err
}

// Consumer describes a watch that takes a name.
type Consumer struct {
	Name string
	// Session must be random. It makes a repetition of TakeConsumer harmless.
	Session uint64
	// After is where a new consumer begins; 0 means now. Hold is 0 for the default.
	After uint64
	Hold  time.Duration
}

// TakeConsumer creates a consumer, or fences the watch that has its name. It returns its position.
func (c *Client) TakeConsumer(ctx context.Context, q Consumer) (Cursor, error) {
	row := consumerRow{Session: c.ownSession(q.Session), HoldSeconds: int64(cmp.Or(q.Hold, api.DefaultHold) / time.Second)}
	err := cmp.Or(c.checkConsumers(), row.hold(q.Name).Validate())
	if err == nil {
		err = c.checkPast(ctx, q.After)
	}
	if err != nil {
		return Cursor{}, err
	}
	var refused error
	err = c.update(ctx, func(txn *keyclient.Txn) error {
		old, err := readConsumer(ctx, txn, q.Name)
		if err != nil {
			return err
		}
		now, _ := txn.Timestamp(ctx) // the read has got it
		row.Position = cmp.Or(old.Position, q.After, now)
		writeConsumer(txn, q.Name, row)
		if err = c.report(ctx, q.Name, row); row.Position != now {
			refused = err
		}
		return err
	})
	err = cmp.Or(refused, err)
	return Cursor{Name: q.Name, Session: q.Session, Timestamp: row.Position, Reported: row.Position}, err
}

// Advance returns the cursor after the next batch of a consumer. first and last are the oldest and the newest
// commit of the batch, or 0. The caller must not deliver the batch after an error, but may repeat the call.
//
// While all changes are acknowledged, Advance moves the position by itself. Otherwise the hold of a consumer
// whose keys rarely change would end although nothing waits for it.
func (c *Client) Advance(ctx context.Context, at Cursor, first, last, ts uint64) (Cursor, error) {
	at.Timestamp, at.First, at.Newest, at.Far = ts, first, max(at.Newest, last), false
	due := between(at.Reported, ts) >= reportEvery
	if first == 0 && !due {
		return at, nil
	}
	txn := c.keys.Begin()
	row, err := c.readOwn(ctx, txn, at)
	at.Far = between(row.Position, ts) >= reportEvery
	if err != nil || !due {
		return at, overtaken(err)
	}
	if idle := row; at.Newest <= row.Position && row.Position < ts {
		idle.Position = ts
		writeConsumer(txn, at.Name, idle)
		if _, err := txn.Commit(ctx, false); err == nil { // otherwise a later batch moves it
			row = idle
		}
	}
	// An outage of the schedulers does not delay the batch: the hold stays at the last report.
	switch err := c.report(ctx, at.Name, row); errcode.Of(err) {
	case errcode.TooOld, errcode.Denied:
		return at, err
	}
	at.Reported = ts
	return at, nil
}

// Ack lets a transaction acknowledge a batch, and all batches before it. An error also ends the transaction.
func (c *Client) Ack(ctx context.Context, txn *keyclient.Txn, at Cursor) error {
	row, err := c.readOwn(ctx, txn, at)
	if err == nil {
		err = c.checkPast(ctx, at.Timestamp)
	}
	if err == nil && at.First != 0 && at.First <= row.Position {
		err = errcode.Errorf(errcode.Acknowledged, "consumer %q has already acknowledged changes of this batch, and "+
			"nothing was written now: continue with the next batch", at.Name)
	}
	if err == nil {
		row.Position = max(row.Position, at.Timestamp)
		writeConsumer(txn, at.Name, row)
	}
	return txn.Fail(err)
}

// Acked follows the commit of an Ack. Consider a job that runs for some seconds every 20 hours: without this
// report, the scheduler would know only the position at the job's start, and end its hold four hours later.
// After a failure, the next report of the consumer replaces this one.
func (c *Client) Acked(ctx context.Context, at Cursor) {
	if !at.Far {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ackedTimeout)
	defer cancel()
	if row, err := c.readOwn(ctx, c.keys.Begin(), at); err == nil {
		_ = c.report(ctx, at.Name, row)
	}
}

// ackedTimeout limits how long a scheduler that hangs delays the answer to a commit.
const ackedTimeout = 3 * time.Second

// DeleteConsumer deletes a consumer, ends its watch and its hold, and reports whether it has existed.
func (c *Client) DeleteConsumer(ctx context.Context, name string) (existed bool, err error) {
	if err := cmp.Or(c.checkConsumers(), api.CheckConsumerName(name)); err != nil {
		return false, err
	}
	err = c.update(ctx, func(txn *keyclient.Txn) error {
		row, err := readConsumer(ctx, txn, name)
		if existed = row.Position != 0; existed {
			txn.Replace(consumerKey(name), nil)
		}
		return err
	})
	if err != nil {
		return false, err
	}
	held, err := c.leases.pd.ForgetConsumer(ctx, c.leases.keyspace, name)
	if err = holdError(err); err != nil && existed {
		err = errcode.Errorf(errcode.Undetermined, "consumer %q is deleted, but its hold may remain: delete it again (%v)",
			name, err)
	}
	return existed || held, err
}

// ConsumerNames returns the names in the consumers' rows. After a restore, the scheduler knows none of them.
func (c *Client) ConsumerNames(ctx context.Context) (names []string, _ error) {
	all := keyclient.Scan{Range: keyrange.Prefix(consumerKey(""))}
	err := c.keys.Begin().Scan(ctx, all, func(row keyclient.Row) bool {
		names = append(names, string(row.Key[len(stored.ConsumerPrefix):]))
		return true
	})
	return names, err
}

func (c *Client) checkConsumers() error {
	if c.Raw() {
		return errcode.Errorf(errcode.Unsupported, "raw keys have no history, and so no consumers")
	}
	return nil
}

func (r consumerRow) hold(name string) api.Hold {
	return api.Hold{Name: name, Position: r.Position, HoldSeconds: r.HoldSeconds}
}

func (c *Client) report(ctx context.Context, name string, row consumerRow) error {
	return holdError(c.leases.pd.HoldChanges(ctx, c.leases.keyspace, row.hold(name)))
}

// holdCodes has the code for each status with which a scheduler refuses a hold. A scheduler of an earlier
// release answers 404.
var holdCodes = map[int]errcode.Code{
	http.StatusBadRequest: errcode.Invalid, http.StatusForbidden: errcode.Denied, http.StatusGone: errcode.TooOld,
	http.StatusConflict: errcode.Unsupported, http.StatusNotFound: errcode.Unsupported,
}

func holdError(err error) error {
	if refused, ok := stderrors.AsType[*pdapi.Error](err); ok && holdCodes[refused.Code] != errcode.Unavailable {
		return &errcode.Error{Code: holdCodes[refused.Code], Text: refused.Error()}
	}
	return schedulerError(err)
}
