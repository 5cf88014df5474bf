package tester

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"math/rand/v2"
	"strconv"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/rpc"
)

// goDriver is package shoal. It overwrites each slice that the package has received or returned, because
// those belong to the caller.
type goDriver struct{ db *shoal.DB }

// openGo gives every other DB its certificates as a tls.Config.
func openGo(ctx context.Context, a Access) (driver, error) {
	o := shoal.Options{Keyspace: a.Keyspace}
	security, err := rpc.NewSecurity(a.files(), zap.NewNop())
	if err == nil && rand.N(2) == 0 {
		o.TLSConfig = security.ClientConfig()
	} else {
		o.TLS = a.TLS
	}
	db, err := shoal.Open(ctx, []string{a.PD}, o)
	if err != nil {
		return nil, err
	}
	db.OnAttempt(func(ctx context.Context, a shoal.Attempt) {
		if seen, ok := ctx.Value(attemptsKey{}).(*[]shoal.Attempt); ok {
			*seen = append(*seen, a)
		}
	})
	return goDriver{db}, nil
}

type attemptsKey struct{}

func (d goDriver) close() { _ = d.db.Close() }

func (goDriver) promise(*Call) Promise { return Promise{Exact: true} }

var goKinds = map[error]Kind{
	shoal.ErrUndetermined: undetermined, shoal.ErrConflict: conflict, shoal.ErrUnavailable: unavailable,
	shoal.ErrThrottled: throttled, shoal.ErrFull: full, shoal.ErrTooLarge: tooLarge, shoal.ErrTooOld: tooOld,
	shoal.ErrNotInteger: notInteger, shoal.ErrInvalid: invalid, shoal.ErrLeaseEnded: leaseEnded,
	shoal.ErrLocked: locked, shoal.ErrLockLost: lockLost,
}

// kindOf returns the kind of an error. It returns unnamed unless the error is a *shoal.Error of exactly one
// kind, which has a key only if it is a conflict.
func (goDriver) kindOf(err error) Kind {
	var found []Kind
	for sentinel, kind := range goKinds {
		if errors.Is(err, sentinel) {
			found = append(found, kind)
		}
	}
	e, ok := errors.AsType[*shoal.Error](err)
	if !ok || len(found) != 1 || e.Key != nil && found[0] != conflict {
		return unnamed
	}
	return found[0]
}

func (d goDriver) transact(ctx context.Context, c *Call, at uint64, fn func(transaction) error) (_ uint64, err error) {
	if n := rand.N(4000); n%2 == 0 { // more tags than a store's table holds
		ctx = shoal.WithTag(ctx, strconv.Itoa(n))
	}
	var last *shoal.Tx
	run := func(tx *shoal.Tx) error {
		last = tx
		return fn(goTx{Tx: tx})
	}
	defer func() { // also after a panic
		if last == nil {
			return
		}
		if _, late := last.Get([]byte("k")); late == nil || errors.Is(late, shoal.ErrNotFound) {
			_ = recover()
			err = broken("a Tx still reads after its function has ended")
		}
	}()
	options := either(c.Hold, []shoal.ViewOption{shoal.Hold()}, nil)
	switch {
	case c.Op == "update":
		return d.update(ctx, run)
	case c.Mode == alone:
		return 0, fn(goScan{ctx: ctx, db: d.db})
	case c.From == "stale":
		options = append(options, shoal.Stale(c.Time.Duration()))
	case at != 0:
		options = append(options, shoal.At(shoal.Timestamp(at)))
	}
	return 0, d.db.View(ctx, run, options...)
}

// update requires that each run is reported before the next one, and that only the last one commits.
func (d goDriver) update(ctx context.Context, run func(*shoal.Tx) error) (uint64, error) {
	var attempts []shoal.Attempt
	var commits []shoal.Timestamp
	err := d.db.Update(context.WithValue(ctx, attemptsKey{}, &attempts), func(tx *shoal.Tx) error {
		if tx.Attempt() != len(attempts)+1 {
			return broken("attempt %d follows %v", tx.Attempt(), attempts)
		}
		tx.OnCommit(func(ts shoal.Timestamp) { commits = append(commits, ts) })
		return run(tx)
	})
	if len(commits) != either(err == nil, 1, 0) || (attempts[len(attempts)-1].Err == nil) != (err == nil) {
		return 0, broken("an update ends with %v, after the commits %v and the attempts %v", err, commits, attempts)
	}
	return uint64(cmp.Or(commits...)), err
}

func (d goDriver) deleteRange(ctx context.Context, s *Step) error {
	_, err := d.db.DeleteRange(ctx, rangeOf(s))
	return err
}

func (d goDriver) get(ctx context.Context, key Key) ([]byte, error) {
	return absentIsNil(d.db.Get(ctx, []byte(key)))
}

func absentIsNil(value []byte, err error) ([]byte, error) {
	if errors.Is(err, shoal.ErrNotFound) {
		return nil, nil
	}
	if err == nil && value == nil {
		return nil, broken("a get has returned neither a value nor an error")
	}
	return take(value), err
}

// take returns a copy of a slice, and overwrites the original.
func take(b []byte) []byte {
	defer clear(b)
	return bytes.Clone(b)
}

func (d goDriver) set(ctx context.Context, _ *Call, w write) (uint64, error) {
	if w.Adds {
		_, err := d.db.AddWithTTL(ctx, []byte(w.Key), w.By, w.TTL.Duration())
		return 0, err
	}
	if w.data == nil {
		return 0, d.db.Delete(ctx, []byte(w.Key))
	}
	return 0, d.db.Put(ctx, []byte(w.Key), w.data, putOptions(w)...)
}

func putOptions(w write) (options []shoal.PutOption) {
	if w.TTL != 0 {
		options = append(options, shoal.WithTTL(w.TTL.Duration()))
	}
	if w.lease != nil {
		options = append(options, shoal.WithLease(w.lease.(goLease).Lease))
	}
	return options
}

func rangeOf(s *Step) shoal.Range {
	if s.Prefix {
		return shoal.Prefix(s.Start)
	}
	return shoal.Range{Start: []byte(s.Start), End: []byte(s.End)}
}

func (d goDriver) watch(ctx context.Context, c *Call, after uint64, yield func(Batch) bool) error {
	for b, err := range d.db.Watch(ctx, rangeOf(&c.Steps[0]), shoal.Timestamp(after)) {
		if err != nil {
			return err
		}
		if now, err := d.db.Now(ctx); err == nil && shoal.TimestampAt(b.Timestamp.Time()) > now {
			return broken("a batch is from %v", b.Timestamp.Time())
		}
		batch := Batch{Until: uint64(b.Timestamp)}
		for _, c := range b.Changes {
			batch.Changes = append(batch.Changes, Change{Key(c.Key), valueOf(c.Value), uint64(c.Timestamp)})
		}
		if !yield(batch) {
			return nil
		}
	}
	return broken("a watch has ended without an error")
}

type goTx struct {
	*shoal.Tx
	// versions is nil unless the reads return versions.
	versions map[Key]uint64
}

func (tx goTx) reader(s *Step, versions map[Key]uint64) transaction {
	return goTx{either(s.Peek, tx.Snapshot(), tx.Tx), either(s.Versions, versions, nil)}
}

func (tx goTx) deleteRange(s *Step) error { return tx.DeleteRange(rangeOf(s)) }

func (tx goTx) getEntry(key []byte) ([]byte, error) {
	e, err := tx.GetEntry(key)
	tx.versions[Key(e.Key)] = uint64(e.Version)
	return e.Value, err
}

func (tx goTx) scanEntries(r shoal.Range, options ...shoal.ScanOption) iter.Seq2[shoal.Row, error] {
	return func(yield func(shoal.Row, error) bool) {
		tx.ScanEntries(r, options...)(func(e shoal.Entry, err error) bool {
			tx.versions[Key(e.Key)] = uint64(e.Version)
			return yield(shoal.Row{Key: e.Key, Value: e.Value}, err)
		})
	}
}

func (goTx) buffers() bool { return true }

func (tx goTx) timestamp() (uint64, error) {
	ts, err := tx.Timestamp()
	return uint64(ts), err
}

func (tx goTx) get(keys []Key, many bool) ([][]byte, error) {
	raw := bytesOf(keys)
	defer func() {
		for _, key := range raw {
			clear(key)
		}
	}()
	if !many {
		value, err := absentIsNil(either(tx.versions != nil, tx.getEntry, tx.Get)(raw[0]))
		return [][]byte{value}, err
	}
	values, err := tx.GetMany(raw...)
	for i := range values {
		values[i] = take(values[i])
	}
	return values, err
}

func bytesOf(keys []Key) [][]byte {
	raw := make([][]byte, len(keys))
	for i, key := range keys {
		raw[i] = []byte(key)
	}
	return raw
}

func (tx goTx) scan(s *Step, yield func(Key, []byte) bool) error {
	if s.Peek && !s.Versions && s.Limit == 0 { // a page reads one row ahead, which must cause no conflict
		return scanWith(inPages(tx.Page, 1, true), s, yield)
	}
	return scanWith(either(s.Versions, tx.scanEntries, tx.Scan), s, yield)
}

// goScan is the transaction of a view whose only step is a DB.Scan, or with an odd limit a DB.Page.
type goScan struct {
	goTx
	ctx context.Context
	db  *shoal.DB
}

func (goScan) timestamp() (uint64, error) { return 0, nil }

func (tx goScan) scan(s *Step, yield func(Key, []byte) bool) error {
	if s.Limit%2 == 1 {
		page := func(r shoal.Range, cursor string, n int, options ...shoal.ScanOption) ([]shoal.Row, string, error) {
			return tx.db.Page(tx.ctx, r, cursor, n, options...)
		}
		return scanWith(inPages(page, s.Limit, false), s, yield)
	}
	return scanWith(func(r shoal.Range, options ...shoal.ScanOption) iter.Seq2[shoal.Row, error] {
		return tx.db.Scan(tx.ctx, r, options...)
	}, s, yield)
}

func scanWith(scan func(shoal.Range, ...shoal.ScanOption) iter.Seq2[shoal.Row, error], s *Step,
	yield func(Key, []byte) bool,
) error {
	var options []shoal.ScanOption
	if s.Reverse {
		options = append(options, shoal.Reverse())
	}
	if s.KeysOnly {
		options = append(options, shoal.KeysOnly())
	}
	if s.Limit > 0 {
		options = append(options, shoal.Limit(s.Limit))
	}
	r := rangeOf(s)
	defer clear(r.Start)
	defer clear(r.End)
	for row, err := range scan(r, options...) {
		if err != nil || !yield(Key(take(row.Key)), take(row.Value)) {
			return err
		}
	}
	return nil
}

func (tx goTx) write(w write) error {
	key, value := []byte(w.Key), bytes.Clone(w.data)
	defer clear(key)
	defer clear(value)
	switch {
	case w.Keeps != "":
		return either(w.Keeps == "max", tx.Max, tx.Min)(key, w.By)
	case w.Adds:
		return tx.Add(key, w.By)
	case value == nil:
		return tx.Delete(key)
	}
	return tx.Put(key, value, putOptions(w)...)
}

func (tx goTx) fence(l lock) error { return tx.Fence(l.(goLock).Lock) }

type goLease struct{ *shoal.Lease }

func (d goDriver) newLease(ctx context.Context, ttl time.Duration) (lease, error) {
	l, err := d.db.NewLease(ctx, ttl)
	return goLease{l}, err
}

func (l goLease) id() string { return l.ID() }

func (l goLease) lock(ctx context.Context, key Key, waits bool) (lock, error) {
	acquire := l.TryLock
	if waits {
		acquire = l.Lock
	}
	raw := []byte(key)
	defer clear(raw)
	held, err := acquire(ctx, raw)
	if err == nil {
		held.Done() // it begins to watch its key
	}
	return goLock{held}, err
}

func (l goLease) revoke(ctx context.Context) error {
	err := l.Revoke(ctx)
	select {
	case <-l.Done():
		if errors.Is(l.Err(), shoal.ErrLeaseEnded) {
			return err
		}
	default:
	}
	return broken("after Revoke, the lease is not done, or its error is %v", l.Err())
}

type goLock struct{ *shoal.Lock }

func (k goLock) token() uint64 { return k.Token() }

func (k goLock) unlock(ctx context.Context) error {
	err := k.Unlock(ctx)
	if !errors.Is(k.Err(), shoal.ErrLockLost) {
		return broken("after Unlock, the lock's error is %v", k.Err())
	}
	return err
}
