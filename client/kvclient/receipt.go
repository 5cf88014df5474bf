package kvclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	stored "github.com/shoal-kv/shoal/proto/receipt"
)

// A receipt records the answer to a request with an idempotency key. The request's transaction reads and
// writes it, so the receipt exists exactly if the request was applied, and two concurrent repetitions have a
// conflict. A table in the gateway's memory would be lost with the gateway, and unknown to the others.

// ReceiptPrefix begins the keys of all receipts, in each keyspace.
const ReceiptPrefix = stored.Prefix

var receipts = keyrange.Prefix([]byte(ReceiptPrefix))

// IsReceipt reports whether a key of transactions is reserved for receipts and leases.
func IsReceipt(key []byte) bool { return bytes.HasPrefix(key, receipts.Start) }

// WithoutReceipts returns the parts of a range that have no receipts, in the order of a scan.
func WithoutReceipts(r keyrange.Range, reverse bool) []keyrange.Range {
	below, above := keyrange.Range{End: receipts.Start}, keyrange.Range{Start: receipts.End}
	parts := []keyrange.Range{r.Intersect(below), r.Intersect(above)}
	if reverse {
		slices.Reverse(parts)
	}
	return slices.DeleteFunc(parts, keyrange.Range.Empty)
}

// ReceiptKey returns the key of a receipt. It depends on the caller, who must not get another one's answers.
func ReceiptKey(caller, idempotencyKey string) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q", caller, idempotencyKey))
	return hex.AppendEncode([]byte(ReceiptPrefix), sum[:16])
}

// receipt is the value of a receipt's key. The rest of the answer follows from the request, and from the
// receipt's commit timestamp.
type receipt struct {
	// Request is the hash of the checks and operations.
	Request string `json:"request"`
	// Start is the start timestamp of the transaction.
	Start uint64 `json:"start"`
	// Refusal is set if a check or an add has failed.
	Refusal *Error `json:"refusal,omitempty"`
	// Sums are the results of the adds, by the index of the operation.
	Sums map[int]string `json:"sums,omitempty"`
	// Held is the version of a lock that the request's lease had taken before.
	Held string `json:"held,omitempty"`
}

func (r *Request) hash() string {
	h := sha256.New()
	for _, c := range r.Checks {
		// The hash shows no user's data.
		_, _ = fmt.Fprintf(h, "check %q %d %q %x\n", c.Key, c.Condition, c.Version, sha256.Sum256(c.Value))
		if c.Condition == Between {
			_, _ = fmt.Fprintf(h, "between %d %d\n", c.AtLeast, c.AtMost)
		}
	}
	for _, op := range r.Ops {
		// The hash shows no user's data.
		_, _ = fmt.Fprintf(h, "%s %q %d %x\n", op.Kind, op.Key, op.By, sha256.Sum256(op.Value))
		if r.expires(op) { // other requests have the same hash as in gateways of earlier releases
			_, _ = fmt.Fprintf(h, "expires %v %d\n", op.Lease, r.ttlOf(op))
		}
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// receipt returns the receipt of a request with these results, or with a refusal.
func (r *Request) receipt(start uint64, rows []Row, refused error) Row {
	saved := receipt{Request: r.hash(), Start: start, Sums: make(map[int]string)}
	if refused != nil {
		saved.Refusal = AsError(refused)
	}
	for i, row := range rows {
		if r.Ops[i].Kind.Computes() {
			saved.Sums[i] = string(row.Value)
		}
		if r.Locking != 0 && row.Version != uncommitted {
			saved.Held = row.Version
		}
	}
	value, _ := json.Marshal(saved) // numbers and strings always encode
	if refused != nil && !r.Has(Put) && !r.Computes() && !stored.IsSmall(r.Receipt, value) {
		for i, f := range saved.Refusal.Failed { // a full keyspace must accept the receipt of a delete
			saved.Refusal.Failed[i] = Failure{Index: f.Index, Version: f.Version}
		}
		value, _ = json.Marshal(saved)
	}
	return Row{Key: r.Receipt, Value: value}
}

// blameReceipt explains the error of a request that only deletes, if there is no space for its receipt. That
// happens on full disks, and in a full keyspace if the receipt is large. The
// caller must decide to do without one: a repetition could then delete a value that was written in between.
func (r *Request) blameReceipt(err error) error {
	if errcode.Of(err) != errcode.Full || r.Receipt == nil || r.Has(Put) || r.Computes() {
		return err
	}
	return errcode.Errorf(errcode.Full, "the stores have no space even for the receipt of the Idempotency-Key: delete without this "+
		"header; If-Match or a check of the version makes that safe to repeat (%v)", err)
}

var errKeyReused = errcode.Errorf(errcode.KeyReused, "this Idempotency-Key came with another request before: choose a new one for each write")

// replay returns the answer that a receipt records. start is the timestamp of the attempt.
//
// A restore gives the receipt a new version, and may give the same version to a later write of the request's
// key. As a fencing token, that version would let a former holder pass for the present one. So the answer
// from a restored receipt has no versions, and a request with a lease learns that its lease has ended.
func (c *Client) replay(ctx context.Context, start uint64, r *Request, found Row) (Result, error) {
	var saved receipt
	if json.Unmarshal(found.Value, &saved) != nil || saved.Request != r.hash() {
		return Result{}, errKeyReused
	}
	if saved.Refusal != nil {
		if code := saved.Refusal.Code; code != errcode.NotInteger && code != errcode.Overflow {
			saved.Refusal.Code = errcode.CheckFailed // TiKV's clients can write any value there
		}
		return Result{}, saved.Refusal
	}
	commitTS := leaseRows(found)[0].Version
	restored, err := lease.Begin(c.leases, start).Restored(ctx, saved.Start, commitTS)
	switch {
	case err != nil && errcode.Of(err) != errcode.Unsupported: // no fencing tokens exist before the upgrade
		return Result{}, err
	case restored && len(r.leaseIDs()) > 0:
		return Result{}, lease.ErrRestored
	case restored:
		return Result{Rows: r.replayedRows(&saved, "")}, nil
	}
	return Result{Rows: r.replayedRows(&saved, found.Version), Timestamp: commitTS}, nil
}

// replayedRows returns the rows of a request that was committed with a version.
func (r *Request) replayedRows(saved *receipt, version string) []Row {
	rows := make([]Row, len(r.Ops))
	for i, op := range r.Ops {
		switch rows[i].Key = op.Key; op.Kind {
		case Put:
			rows[i].Value, rows[i].Version = op.Value, cmp.Or(saved.Held, version)
		case Add, Max, Min:
			rows[i].Value, rows[i].Version = []byte(saved.Sums[i]), version
		}
	}
	return rows
}

// allReceipts selects the receipts, without the rows of leases behind them.
var allReceipts = Scan{Range: keyrange.Range{Start: receipts.Start, End: []byte(stored.LeasePrefix)}, Receipts: true}

// HasReceipts reports whether the keyspace of a transactional client has any receipt.
func (c *Client) HasReceipts(ctx context.Context) (bool, error) {
	s, err := c.Snapshot(ctx, Level{})
	if err != nil {
		return false, err
	}
	rows, more, err := c.Page(ctx, s, allReceipts, 1)
	return len(rows) > 0 || more, err
}

// DeleteReceipts deletes the receipts that are older than keep. It ends early if another gateway does the
// same.
func (c *Client) DeleteReceipts(ctx context.Context, keep time.Duration) error {
	for q, more := allReceipts, !c.Raw(); more; {
		s, err := c.Snapshot(ctx, Level{})
		if err != nil {
			return err
		}
		var rows, old []Row
		if rows, more, err = c.Page(ctx, s, q, MaxOps); err != nil {
			return err
		}
		for _, row := range rows {
			var saved receipt
			if q.Start = keyrange.After(row.Key); json.Unmarshal(row.Value, &saved) == nil && saved.Start > 0 &&
				between(saved.Start, s.TS) >= keep {
				old = append(old, Row{Key: row.Key})
			}
		}
		if len(old) == 0 {
			continue
		}
		// The transaction begins at the scan's snapshot, so it cannot delete a newer receipt with the same
		// key.
		if _, err = c.commit(ctx, s.TS, old, nil, false); errcode.RolledBack(err) {
			break
		}
		if err != nil {
			return err
		}
	}
	return nil
}
