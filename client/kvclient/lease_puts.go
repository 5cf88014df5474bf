package kvclient

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// Locking marks a request as an attempt to take a lock. Such a request checks that a key is absent, and puts
// it with a lease. If that lease holds the key already, the request succeeds and leaves the key unchanged, so
// that it can be repeated after an unknown outcome.
type Locking int

// The attempts of a caller that waits for a lock. Yield and Try leave no receipt if their check fails.
const (
	// Yield fails also if the key is absent, because other callers have waited longer.
	Yield Locking = iota + 1
	Try
	LastTry
	// Once is LastTry for a conditional put that may not be meant as a lock. It counts as a repetition only if
	// the key is bound to the put's lease and already has the put's value.
	Once
)

// ErrTaken is the result of Yield and Try if the caller must continue to wait.
var ErrTaken = errcode.Errorf(errcode.CheckFailed, "the lock is taken")

// ttlOf returns the TTL of an operation in seconds, or 0.
func (r *Request) ttlOf(op Op) uint64 {
	if op.Kind != Put || op.Lease != 0 {
		return op.TTL
	}
	return cmp.Or(op.TTL, r.TTL)
}

func (r *Request) expires(op Op) bool { return op.Lease != 0 || r.ttlOf(op) != 0 }

// checkExpiry returns an error for a lease or a TTL that an operation cannot have.
func (r *Request) checkExpiry(op Op, raw bool) error {
	switch {
	case !r.expires(op):
	case op.Kind != Put && (op.Kind != Add || op.Lease != 0) || op.Lease != 0 && op.TTL+r.TTL != 0:
		return errcode.Errorf(errcode.Invalid, "a put can have either a lease or a ttl, an add can have a ttl, and no other "+
			"operation has one")
	case op.Kind == Add && raw:
		return errcode.Errorf(errcode.Unsupported, "an add with a ttl is for the keys of transactions, and these keys are raw")
	case op.Kind == Add && (r.Transaction != nil || len(r.Ops) <= MaxOps && r.countWrites(op.Key) > 1):
		return errcode.Errorf(errcode.Invalid, "an add with a ttl must be the only write of its key, in a request without "+
			"read or transaction")
	case raw && op.Lease != 0:
		return errRawLeases
	case raw && op.TTL != 0:
		return errcode.Errorf(errcode.Unsupported, "raw keys of one request have the same ttl: give it as a parameter")
	case !raw && len(op.Key) > MaxKey:
		return errLongExpiringKey
	case !raw && op.Lease == 0:
		if err := lease.CheckTTL(time.Duration(r.ttlOf(op)) * time.Second); err != nil {
			return errcode.Errorf(errcode.Invalid, "%v", err)
		}
	}
	return nil
}

func (r *Request) countWrites(key []byte) (n int) {
	for _, op := range r.Ops {
		if op.Kind != Get && bytes.Equal(op.Key, key) {
			n++
		}
	}
	return n
}

// errLongExpiringKey applies even if the stores accept longer keys, because the rows of leases and TTLs
// contain the user's key.
var errLongExpiringKey = errcode.Errorf(errcode.TooLarge, "a key with a lease or a TTL has at most %d bytes", MaxKey)

// leaseIDs returns the leases that the request names, in order.
func (r *Request) leaseIDs() (ids []lease.ID) {
	for _, op := range r.Ops {
		if op.Lease != 0 {
			ids = append(ids, op.Lease)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// leasing is the part of an attempt that lets keys expire. It is nil for a request without a lease or a TTL,
// and then does nothing.
type leasing struct {
	request *Request
	txn     *lease.Txn
	puts    []lease.Put
}

func (c *Client) beginLeasing(r *Request, start uint64) *leasing {
	if c.Raw() || !slices.ContainsFunc(r.Ops, r.expires) {
		return nil
	}
	return &leasing{request: r, txn: lease.Begin(c.leases, start), puts: r.expiringPuts()}
}

// expiringPuts returns the puts that expire, and that no later put or delete of the request replaces.
func (r *Request) expiringPuts() (puts []lease.Put) {
	written := make(map[string]bool)
	for _, op := range slices.Backward(r.Ops) {
		if r.expires(op) && !written[string(op.Key)] {
			ttl := time.Duration(r.ttlOf(op)) * time.Second
			puts = append(puts, lease.Put{Key: op.Key, Value: op.Value, Lease: op.Lease, TTL: ttl})
		}
		if op.Kind == Put || op.Kind == Delete {
			written[string(op.Key)] = true
		}
	}
	return puts
}

// reads returns rows that the attempt reads together with its own keys, which saves round trips.
func (l *leasing) reads() [][]byte {
	if l == nil || len(l.puts) != 1 {
		return nil
	}
	return l.puts[0].Reads()
}

// check returns an error if a lease of the request has ended. own are the rows of the request's reads, and
// extra includes those of l.reads. held reports whether the request is for a lock that its lease holds
// already.
func (l *leasing) check(ctx context.Context, own, extra []Row) (held bool, err error) {
	if l == nil {
		return false, nil
	}
	l.txn.Preload(leaseRows(extra...))
	if err = l.txn.Check(ctx, l.request.leaseIDs()...); err == nil && l.request.Locking != 0 {
		held, err = l.txn.Holds(ctx, l.puts[0].Lease, leaseRows(own[0])[0])
	}
	if l.request.Locking == Once {
		held = held && bytes.Equal(own[0].Value, l.puts[0].Value)
	}
	if how := l.request.Locking; err == nil && !held && (how == Yield || how == Try && own[0].Value != nil) {
		return false, ErrTaken
	}
	return held, err
}

// adds returns the puts that are the results of adds with a TTL, by key.
func (l *leasing) adds() map[string]*lease.Put {
	if l == nil || !l.request.Computes() {
		return nil
	}
	adds := make(map[string]*lease.Put)
	for _, op := range l.request.Ops {
		if op.Kind == Add && op.TTL != 0 {
			at := slices.IndexFunc(l.puts, func(p lease.Put) bool { return bytes.Equal(p.Key, op.Key) })
			adds[string(op.Key)] = &l.puts[at]
		}
	}
	return adds
}

// keepDeadlines lets each add with a TTL keep the deadline of its row. If that deadline has passed, the add
// treats the row as absent. Otherwise a stream of adds could make each of the sweeper's deletions fail, and
// the counter would never expire.
func (l *leasing) keepDeadlines(ctx context.Context, own []Row) error {
	adds := l.adds()
	for i, row := range own {
		put := adds[string(row.Key)]
		if put == nil {
			continue
		}
		switch deadline, passed, err := l.txn.Deadline(ctx, leaseRows(row)[0], time.Now()); {
		case err != nil:
			return err
		case passed:
			own[i] = Row{Key: row.Key}
		default:
			put.Deadline = deadline
		}
	}
	return nil
}

// bind adds the rows of the leases to the attempt's writes.
func (l *leasing) bind(ctx context.Context, writes []Row) ([]Row, error) {
	if l == nil || len(writes) == 0 {
		return writes, nil
	}
	final := rowsByKey(writes) // an add may have changed the value of a put
	for i, put := range l.puts {
		l.puts[i].Value = final[string(put.Key)].Value
	}
	rows, err := l.txn.Bind(ctx, l.puts)
	return appendWrites(writes, rows), err
}

// confirmLock answers a request for a lock that its lease holds already.
func (c *Client) confirmLock(ctx context.Context, start uint64, r *Request, lock Row) (res Result, err error) {
	res = Result{Rows: []Row{lock}, Timestamp: start, Held: true}
	if r.Receipt != nil {
		res.Timestamp, err = c.commit(ctx, start, []Row{r.receipt(start, res.Rows, nil)}, nil, false)
	}
	return res, err
}

// Expire adds the rows to a transaction that let some of its puts expire. The puts have different keys.
func (c *Client) Expire(ctx context.Context, txn *keyclient.Txn, puts []lease.Put) error {
	start, err := txn.Timestamp(ctx)
	if err != nil {
		return err
	}
	var ids []lease.ID
	for _, p := range puts {
		if len(p.Key) > MaxKey {
			return errLongExpiringKey
		}
		if p.Lease != 0 {
			ids = append(ids, p.Lease)
		}
	}
	slices.Sort(ids)
	leases := lease.Begin(c.leases, start)
	if err := leases.Check(ctx, slices.Compact(ids)...); err != nil {
		return err
	}
	rows, err := leases.Bind(ctx, puts)
	for _, row := range rows {
		txn.Replace(row.Key, row.Value)
	}
	return err
}

// CheckLease returns NotFound if a lease had ended at a timestamp.
func (c *Client) CheckLease(ctx context.Context, ts uint64, id lease.ID) error {
	return lease.Begin(c.leases, ts).Check(ctx, id)
}
