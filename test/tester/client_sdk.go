package tester

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"
)

// These are further values of Program.Client.
const (
	pythonClient     = "python"
	asyncioClient    = "asyncio"
	typescriptClient = "typescript"
)

// sdkDriver is a client of sdk/. Its process outlives close, so that later calls meet a closed DB, and ends
// with the context of openSDK.
type sdkDriver struct{ *sdkProcess }

func openSDK(ctx context.Context, client string, a Access) (driver, error) {
	a.HTTP = cmp.Or(a.Proxy, a.HTTP)
	p, err := startSDK(ctx, client, a)
	if err != nil {
		return nil, err
	}
	_, _ = p.call(ctx, order{"op": "ready"}) // the program's calls report a failure
	return sdkDriver{p}, nil
}

func (d sdkDriver) close() { _, _ = d.call(context.Background(), order{"op": "close"}) }

func (sdkDriver) promise(*Call) Promise { return Promise{Exact: true} }

// The process names these two errors itself. The call was aborted if it cannot have written anything.
const sdkOwnError, sdkAborted = "OwnError", "Aborted"

var sdkKinds = map[string]Kind{
	"UndeterminedError": undetermined, "ConflictError": conflict, "UnavailableError": unavailable,
	"ThrottledError": throttled, "FullError": full, "TooLargeError": tooLarge, "TooOldError": tooOld,
	"NotIntegerError": notInteger, "InvalidError": invalid, "LeaseEndedError": leaseEnded, "LockedError": locked,
	"LockLostError": lockLost, "CancelledError": undetermined, sdkAborted: unavailable,
}

func (sdkDriver) kindOf(err error) Kind {
	e, _ := errors.AsType[sdkError](err)
	return cmp.Or(sdkKinds[e.class], unnamed)
}

func (d sdkDriver) transact(ctx context.Context, c *Call, at uint64, fn func(transaction) error) (uint64, error) {
	o := order{"op": either(c.Mode == alone, alone, c.Op), "hold": c.Hold}
	if at != 0 {
		o["at"] = decimal(at)
	}
	if c.From == "stale" {
		o["stale"] = c.Time.Duration().Seconds()
	}
	call := d.begin(ctx, o)
	for run := int64(1); call.next().Event == "run"; run++ {
		_, err := catch(func() (uint64, error) { return 0, fn(sdkTx{sdkCall: call, alone: c.Mode == alone}) })
		if err != nil {
			return 0, giveUp(call, c, err)
		}
		call.send(order{"op": "return", "attempt": run})
	}
	return call.end.Timestamp, call.end.err()
}

// giveUp ends a function with an exception. Where a function in Go panics, an update instead makes one of its
// language's usual mistakes, such as a missing await, and returns. The client must notice that.
func giveUp(call *sdkCall, c *Call, err error) error {
	op, want := "raise", sdkOwnError
	if err == errGaveUp && c.Ending.How == "panic" && c.Op == "update" {
		op, want = "mistake", "InvalidError"
	}
	end, _ := call.step(order{"op": op})
	ignoredEarlier := op == "mistake" && c.Careless && end.Error != ""
	if end.Error != want && end.Error != sdkAborted && !ignoredEarlier {
		return broken("a function that ends with %q after %v leads to %q with %v", op, err, end.Event, end.err())
	}
	return err
}

func (d sdkDriver) get(ctx context.Context, key Key) ([]byte, error) {
	e, err := d.call(ctx, order{"op": "get", "key": encode(key)})
	if err != nil {
		return nil, err
	}
	return e.Rows[0].Value, nil
}

func (d sdkDriver) set(ctx context.Context, _ *Call, w write) (uint64, error) {
	_, err := d.call(ctx, writeOrder(w))
	return 0, err
}

func (d sdkDriver) deleteRange(ctx context.Context, s *Step) error {
	_, err := d.call(ctx, rangeOrder("delete-range", s))
	return err
}

func writeOrder(w write) order {
	o := order{"op": "delete", "key": encode(w.Key), "lease": w.Lease, "ttl": w.TTL.Duration().Seconds()}
	if w.Adds {
		o["op"], o["by"] = cmp.Or(w.Keeps, "add"), strconv.FormatInt(w.By, 10)
	} else if w.data != nil {
		o["op"], o["value"] = "put", w.data
	}
	return o
}

func rangeOrder(op string, s *Step) order {
	if s.Prefix {
		return order{"op": op, "prefix": encode(s.Start)}
	}
	return order{"op": op, "start": encode(s.Start), "end": encode(s.End)}
}

func (d sdkDriver) watch(ctx context.Context, c *Call, after uint64, yield func(Batch) bool) error {
	o := rangeOrder("watch", &c.Steps[0])
	if after != 0 {
		o["at"] = decimal(after)
	}
	call := d.begin(ctx, o)
	for e := call.next(); e.Event == "batch"; e = call.next() {
		b := Batch{Until: e.Timestamp}
		for _, row := range e.Rows {
			b.Changes = append(b.Changes, Change{Key: Key(row.Key), Value: valueOf(row.Value)})
		}
		call.send(order{"op": either(yield(b), "next", "return")})
	}
	return call.end.err()
}

// sdkTx is a run of a function. If it is alone, its only step is a scan of the DB.
type sdkTx struct {
	*sdkCall
	alone, peek bool
	// versions is nil unless the reads return versions.
	versions map[Key]uint64
}

func (tx sdkTx) reader(s *Step, versions map[Key]uint64) transaction {
	tx.peek, tx.versions = s.Peek, either(s.Versions, versions, nil)
	return tx
}

func (tx sdkTx) read(o order) ([]httpRow, error) {
	o["peek"], o["versions"] = tx.peek, tx.versions != nil
	e, err := tx.step(o)
	if tx.versions != nil && len(e.Rows) == 1 {
		tx.versions[Key(e.Rows[0].Key)] = e.Rows[0].Version
	}
	return e.Rows, err
}

func (tx sdkTx) deleteRange(s *Step) error {
	_, err := tx.step(rangeOrder("delete-range", s))
	return err
}

func (sdkTx) buffers() bool { return true }

func (tx sdkTx) timestamp() (uint64, error) {
	if tx.alone {
		return 0, nil
	}
	e, err := tx.step(order{"op": "timestamp"})
	return e.Timestamp, err
}

func (tx sdkTx) get(keys []Key, many bool) (values [][]byte, err error) {
	rows, err := tx.read(order{"op": either(many, "get-many", "get"), "key": encode(keys[0]), "keys": bytesOf(keys)})
	for _, row := range rows {
		values = append(values, row.Value)
	}
	return values, err
}

func (tx sdkTx) scan(s *Step, yield func(Key, []byte) bool) error {
	o := rangeOrder("scan", s)
	o["reverse"], o["limit"], o["keysOnly"] = s.Reverse, s.Limit, s.KeysOnly
	for ; ; o = (order{"op": "next"}) {
		rows, err := tx.read(o)
		if len(rows) == 0 {
			return err
		}
		if row := rows[0]; !yield(Key(row.Key), either(s.KeysOnly && len(row.Value) == 0, nil, row.Value)) {
			return nil
		}
	}
}

func (tx sdkTx) write(w write) error {
	_, err := tx.step(writeOrder(w))
	return err
}

func (tx sdkTx) fence(l lock) error {
	_, err := tx.step(order{"op": "fence", "lease": l.(sdkLock).name})
	return err
}

type sdkLease struct {
	process *sdkProcess
	name    string
}

func (d sdkDriver) newLease(ctx context.Context, ttl time.Duration) (lease, error) {
	e, err := d.call(ctx, order{"op": "lease", "ttl": ttl.Seconds()})
	return sdkLease{d.sdkProcess, e.Lease}, err
}

func (l sdkLease) id() string { return l.name }

func (l sdkLease) revoke(ctx context.Context) error {
	_, err := l.process.call(ctx, order{"op": "revoke", "lease": l.name})
	return err
}

// sdkLock is the last lock that a lease has taken.
type sdkLock struct {
	sdkLease
	version uint64
}

func (l sdkLease) lock(ctx context.Context, key Key, waits bool) (lock, error) {
	o := order{"op": "lock", "lease": l.name, "key": encode(key)}
	if !waits {
		o["timeout"] = 0
	}
	e, err := l.process.call(ctx, o)
	return sdkLock{l, e.Timestamp}, err
}

func (k sdkLock) token() uint64 { return k.version }

func (k sdkLock) unlock(ctx context.Context) error {
	_, err := k.process.call(ctx, order{"op": "unlock", "lease": k.name})
	return err
}

// sdkExcuses returns the errors that only the manuals of sdk/ allow for a call.
func sdkExcuses(r *Record) []Kind {
	const answerTime = int64(5 * time.Second)
	switch {
	case !isSDK(r.Client):
	case r.Op == "lock" && r.Ended-r.Began >= answerTime && slices.Contains(r.May, locked):
		return []Kind{unavailable, conflict}
	case r.Op == "unlock" && slices.Contains(r.May, leaseEnded):
		return []Kind{undetermined}
	}
	return nil
}
