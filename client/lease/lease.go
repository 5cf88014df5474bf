// Package lease (internal) lets keys of transactions expire. docs/use/leases.md is its manual.
//
// A lease is a row beside the users' keys, and each operation is an ordinary transaction (txn.go). So leases
// are replicated, sharded and saved like all other data, and watchers see an expiry as a deletion. A key has
// no header: a separate row binds one version of the key to a lease or to a deadline (keys.go). A plain put
// does not know that row, and makes the key permanent merely by giving it another version (orphans.go).
//
// The passing of a deadline ends nothing. A lease ends when a sweeper (sweeper.go) or a revocation writes
// that into its row. A renewal writes the same row, so exactly one of them wins. A second transaction then
// deletes the keys. With a single transaction, a key in an unavailable region would look like an outage of
// all leases. The deletion wins against the lease's holder (fence.go), and delays no other lease (retry.go).
//
// The package is deterministic: time and data come from a Store. Package kvclient implements it for a
// cluster, and the tests for a simulated one.
package lease

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// The limits.
const (
	MinTTL, MaxTTL = 2 * time.Second, 365 * 24 * time.Hour
	// MaxKeys limits the keys of a lease, because one transaction deletes them.
	MaxKeys = 1000
	// MaxLeases limits the leases of a keyspace. Keys with a TTL of their own do not count.
	MaxLeases = 100_000
)

// The errors. After each of them, nothing was written.
var (
	ErrEnded = errcode.Errorf(errcode.NotFound, "the lease has ended, or has never existed in this keyspace: make a new one")
	// ErrRestored tells a holder that its keys may have older values, and that its fencing tokens are void.
	ErrRestored = errcode.Errorf(errcode.NotFound,
		"the lease was restored from a backup, and cannot be used: revoke it to free its locks, and make a new one")
	ErrRestoring = errors.NewNoStackError("leases are suspended until a restore has ended, or a standby is promoted: `shoal ctl health` shows it")
	// ErrConflict means that another transaction has used the same rows, and the operation can begin again.
	ErrConflict error = &errcode.Error{
		Code: errcode.Conflict, RolledBack: true,
		Text: "other requests have used the same keys, and nothing was written: try again",
	}
	ErrTooManyKeys = errcode.Errorf(errcode.TooLarge,
		"a lease can have at most %d keys: use several leases, or give the keys a ttl", MaxKeys)
	ErrTooManyLeases = errcode.Errorf(errcode.Throttled,
		"a keyspace can have at most %d leases: let keys share a lease, or give them a ttl", MaxLeases)
)

// ID identifies a lease in its keyspace. No lease has the ID 0.
type ID uint64

func (id ID) String() string { return hex64(uint64(id)) }

// ParseID is the inverse of String.
func ParseID(text string) (ID, error) {
	n, err := strconv.ParseUint(text, 16, 64)
	if err != nil || n == 0 || len(text) != digits {
		return 0, errors.Errorf("%.100q is not the ID of a lease, which has %d hexadecimal digits", text, digits)
	}
	return ID(n), nil
}

// CheckTTL returns an error for a TTL that no lease and no key of a transaction can have.
func CheckTTL(ttl time.Duration) error {
	if ttl < MinTTL || ttl > MaxTTL || ttl%time.Second != 0 {
		return errors.Errorf("the ttl is %v; for transactions it must be whole seconds, from %v to a year (8760h)", ttl, MinTTL)
	}
	return nil
}

// Info describes a lease.
type Info struct {
	ID ID
	// Remaining is 0 if the deadline has passed, and the sweeper has not ended the lease yet.
	TTL, Remaining time.Duration
	// Restored is set if the lease is from a backup, and cannot be renewed.
	Restored bool
}

func (t *Txn) info(l *lease) Info {
	return Info{ID: l.id, TTL: l.TTL, Remaining: min(timestamp.Elapsed(t.start, l.Deadline), l.TTL), Restored: l.restored}
}

// Grant makes a lease. The ID must be random, so that no ended lease comes back.
func (t *Txn) Grant(ctx context.Context, id ID, ttl time.Duration) (Info, error) {
	if err := t.announce(ctx); err != nil {
		return Info{}, err
	}
	if t.mark.Leases >= MaxLeases {
		return Info{}, ErrTooManyLeases
	}
	l := &lease{id: id, leaseValue: leaseValue{TTL: ttl, Deadline: t.deadline(ttl)}}
	t.save(l)
	t.put(Living.entry(l.nextVisit(t.start), id.String()), nil)
	return t.info(l), t.commit(ctx)
}

// deadline returns the end of a TTL that begins now. The extra millisecond is for the fraction that a
// timestamp omits.
func (t *Txn) deadline(ttl time.Duration) uint64 {
	return t.start + timestamp.Span(ttl+time.Millisecond)
}

// Renew starts the TTL of a lease again. It leaves the index to the sweeper, which moves many entries at
// once.
func (t *Txn) Renew(ctx context.Context, id ID) (Info, error) {
	l, err := t.lease(ctx, id)
	if err := cmp.Or(err, l.checkUsable()); err != nil {
		return Info{}, err
	}
	return t.renew(l), t.commit(ctx)
}

// RenewAll renews several leases in one transaction. It skips those that Renew would refuse, and returns the
// others. After an error it returns none.
func (t *Txn) RenewAll(ctx context.Context, ids []ID) (map[ID]Info, error) {
	rows, err := t.get(ctx, rowKeys(slices.Compact(slices.Sorted(slices.Values(ids))))...)
	if err != nil {
		return nil, err
	}
	renewed := make(map[ID]Info)
	for _, row := range rows {
		if l := t.parseLease(row); l.checkUsable() == nil {
			renewed[l.id] = t.renew(l)
		}
	}
	if err := t.commit(ctx); err != nil {
		return nil, err
	}
	return renewed, nil
}

func (t *Txn) renew(l *lease) Info {
	l.Deadline, l.Graces = t.deadline(l.TTL), 0
	t.save(l)
	return t.info(l)
}

// Revoke ends a lease. Its keys remain until Remove or the sweeper deletes them.
func (t *Txn) Revoke(ctx context.Context, id ID) error {
	l, err := t.lease(ctx, id)
	switch {
	case err != nil:
		return err
	case l == nil:
		return ErrEnded
	case !l.Ended:
		t.end(l)
	}
	return t.commit(ctx)
}

func (t *Txn) end(l *lease) {
	l.Ended, l.Deadline = true, t.start
	t.save(l)
	t.put(Ended.entry(l.Deadline, l.id.String()), nil)
}

// Remove deletes the keys and the rows of a lease, if it has ended.
func (t *Txn) Remove(ctx context.Context, id ID) error {
	if _, err := t.remove(ctx, id); err != nil {
		return err
	}
	return t.commitDeletions(ctx)
}

// remove is Remove for the first of some leases, without the commit. It stops after about maxBatch keys, and
// returns the number of leases that are done.
func (t *Txn) remove(ctx context.Context, ids ...ID) (done int, err error) {
	var keys [][]byte
	for _, id := range ids {
		keys = append(keys, RowKey(id), CountKey(id)) // through the count, commitDeletions also notices a new key
	}
	rows, err := t.get(ctx, keys...)
	if err != nil {
		return 0, err
	}
	var entries []Row
	for ; done < len(ids) && len(t.writes)+len(entries) < maxBatch; done++ {
		l, count := t.parseLease(rows[2*done]), rows[2*done+1]
		if l == nil || !l.Ended {
			continue
		}
		t.delete(RowKey(l.id), CountKey(l.id), Ended.entry(l.Deadline, l.id.String()))
		if count.Value == nil { // the lease has never had a key
			continue
		}
		own, err := t.memberEntries(ctx, l.id)
		if err != nil {
			return 0, err
		}
		entries = append(entries, own...)
	}
	members, err := t.resolve(ctx, entries)
	t.expire(members)
	return done, err
}

// List returns the leases with IDs above after, in order. next is the argument for the following page, or 0.
func (t *Txn) List(ctx context.Context, after ID, limit int) (page []Info, next ID, err error) {
	rows, more, err := t.scan(ctx, keyrange.Range{Start: keyrange.After(RowKey(after)), End: Rows().End}, limit)
	for _, row := range rows {
		if l := t.parseLease(row); l != nil && !l.Ended {
			page = append(page, t.info(l))
		}
		if more {
			next = max(next, idIn(row.Key))
		}
	}
	return page, next, err
}

// checkUsable returns an error unless a lease, which may be nil, can be renewed and can get keys.
func (l *lease) checkUsable() error {
	switch {
	case l == nil || l.Ended:
		return ErrEnded
	case l.restored:
		return ErrRestored
	}
	return nil
}

// lease returns nil if the lease has no row.
func (t *Txn) lease(ctx context.Context, id ID) (*lease, error) {
	rows, err := t.get(ctx, RowKey(id))
	if err != nil {
		return nil, err
	}
	return t.parseLease(rows[0]), nil
}

func (t *Txn) save(l *lease) { t.put(RowKey(l.id), encode(l.leaseValue)) }
