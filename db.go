package shoal

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/internal/waitline"
	"github.com/shoal-kv/shoal/rpc"
)

// Options configure a [DB]. The zero value suits a cluster without keyspaces and without TLS.
type Options struct {
	// Keyspace is the name of the keyspace whose keys the DB uses. It must exist.
	Keyspace string
	// TLS names the PEM files of the cluster's authority, and of the client's certificate and key. They may be
	// replaced while the DB is open. If the cluster enforces grants, reads and watches need the right read in
	// the keyspace, and all other calls the right write.
	TLS struct{ CA, Cert, Key string }
}

// DB is a connection to a cluster. It is safe for concurrent use, and concurrent calls share their messages,
// so a program needs only one for each keyspace.
type DB struct {
	options Options
	cluster *client.Cluster
	kv      *kvclient.Client
	// contended has a line for each key at which transactions have had conflicts, and locks one for each lock.
	contended, locks waitline.Lines[string]
	hot              hotKeys

	// life ends at Close. mu orders that end with the start of a lease's renewals.
	life     context.Context
	end      context.CancelFunc
	mu       sync.Mutex
	renewing sync.WaitGroup
	// committing is locked for reading by each commit, so that Close can wait for them.
	committing sync.RWMutex
}

const (
	// openTimeout limits the wait of Open for a cluster, and closeTimeout that of Close for unfinished commits.
	openTimeout, closeTimeout = 10 * time.Second, 2 * time.Second
	// probeTimeout is how long Open waits for a scheduler before it prefers the next one.
	probeTimeout = time.Second
	// grace is how long a commit may continue after its context has ended.
	grace = time.Second
)

// Open connects to a cluster. schedulers are addresses, host:port. One is enough: the DB learns the others,
// and follows them when they are replaced. Open waits for at most ten seconds. ctx limits only this call.
//
// A DB stays with its cluster and its keyspace. Open a new one after either was replaced, as by a restore.
func Open(ctx context.Context, schedulers []string, o Options) (*DB, error) {
	if len(schedulers) == 0 {
		return nil, errorf(ErrInvalid, "the list of schedulers is empty: give at least one address, host:port")
	}
	if err := checkContext(ctx); err != nil {
		return nil, err
	}
	cluster, err := client.New(client.Options{
		PD: strings.Join(schedulers, ","), Files: rpc.Files{CA: o.TLS.CA, Cert: o.TLS.Cert, Key: o.TLS.Key},
	})
	if err != nil {
		return nil, errorf(ErrInvalid, "%v", err)
	}
	db := &DB{options: o, cluster: cluster}
	if err := db.connect(ctx, len(schedulers)); err != nil {
		cluster.Close()
		return nil, public(ctx, err)
	}
	db.life, db.end = context.WithCancel(context.Background())
	return db, nil
}

// connect repeats its attempts, because a program may start together with its cluster.
func (db *DB) connect(ctx context.Context, schedulers int) (err error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	db.skipSilent(ctx, schedulers-1)
	options := kvclient.Options{Keyspace: db.options.Keyspace, Grace: grace, UnlimitedReads: true}
	for pauses := (wait.Backoff{First: 50 * time.Millisecond, Longest: time.Second}); ; {
		kv, failure := kvclient.Open(ctx, db.cluster, options)
		if failure == nil || err == nil || ctx.Err() == nil { // an earlier error explains more than the timeout
			db.kv, err = kv, failure
		}
		if failure == nil || errcode.Of(failure) != errcode.Unavailable || !pauses.Sleep(ctx) {
			return err
		}
	}
}

// skipSilent moves up to n schedulers that do not answer quickly to the end of the addresses. An ordinary
// request waits five seconds for each, which is longer than many callers of Open wait.
func (db *DB) skipSilent(ctx context.Context, n int) {
	for silent := true; silent && n > 0; n-- {
		probe, cancel := context.WithTimeout(ctx, probeTimeout)
		_, _ = db.cluster.API().Members(probe) // connect reports an error that lasts
		silent = probe.Err() != nil
		cancel()
	}
}

// Close ends the connection. It waits up to two seconds for the commits that are on their way, so that they
// learn their outcome. Other calls in progress and later calls fail. Leases are no longer renewed, and
// expire.
func (db *DB) Close() error {
	db.mu.Lock()
	closed := db.life.Err() != nil
	db.end()
	db.mu.Unlock()
	if closed {
		return nil
	}
	db.renewing.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	committed := make(chan struct{})
	go func() {
		db.committing.Lock()
		defer db.committing.Unlock()
		close(committed)
	}()
	select {
	case <-committed:
	case <-ctx.Done():
	}
	db.kv.Close(ctx)
	db.cluster.Close()
	<-committed
	return nil
}

const (
	// retryFor limits the time in which Update begins a transaction again.
	retryFor = time.Minute
	// The pauses between attempts double from firstPause to longestPause. They are short, because the
	// transactions of other programs do not pause while they succeed.
	firstPause, longestPause = time.Millisecond, 32 * time.Millisecond
)

// Update runs fn in a transaction, and commits its writes unless fn returns an error.
//
// Transactions are strictly serializable: each appears to run alone, at one moment between the call of Update
// and its return. That includes absent keys and ranges, so a transaction that has found no row in a range
// does not commit if another one has inserted a row there meanwhile.
//
// If something that fn has read changes before the commit, Update calls fn again with a new Tx. So fn must
// have no effects besides those on the Tx, or only such that may be repeated. The writes of at most one run
// are applied. Update tries until ctx ends, or for a minute, and then returns [ErrConflict] with the
// contended key.
//
// After nil the writes are durable. After [ErrUndetermined] they may be applied, now or later. After any
// other error, none was or will be applied. Update returns fn's own error unchanged. If ctx ends while a
// commit is on its way, Update takes up to a second more to learn the outcome.
func (db *DB) Update(ctx context.Context, fn func(tx *Tx) error) error {
	held := updateTurn{db: db, store: db.kv.NewStoreTurn()}
	var previous error
	defer held.release(ctx)
	began, pauses := time.Now(), wait.Backoff{First: firstPause, Longest: longestPause}
	for {
		tx := &Tx{db: db, ctx: ctx, txn: db.kv.Keys().Begin(), turn: &held}
		if err := tx.run(fn); err != nil {
			return afterRetries(ctx, err, previous)
		}
		err := tx.commit(previous != nil)
		held.noteCommit(tx, err)
		if !errcode.RolledBack(err) {
			return afterRetries(ctx, public(ctx, err), previous)
		}
		if time.Since(began) > retryFor || !awaitRetry(ctx, &held, err, &pauses) {
			return afterRetries(ctx, public(ctx, err), previous)
		}
		previous = err
	}
}

// awaitRetry waits before the next attempt of a transaction, and reports whether ctx is still alive.
func awaitRetry(ctx context.Context, held *updateTurn, err error, pauses *wait.Backoff) bool {
	key := contendedKey(err)
	if key == nil || held.isFor(key) { // the rival does not take turns here
		wait.Sleep(ctx, rand.N(pauses.Next()))
	}
	if key != nil {
		held.take(ctx, key)
	}
	return ctx.Err() == nil
}

// afterRetries returns the previous conflict if the time has run out during the next attempt, because that
// conflict names the reason. It returns all other errors unchanged.
func afterRetries(ctx context.Context, err, previous error) error {
	if ctx.Err() != nil && contendedKey(previous) != nil && errors.Is(err, ErrUnavailable) {
		return public(ctx, previous)
	}
	return err
}

// A ViewOption selects the snapshot that [DB.View] reads.
type ViewOption func(*viewOptions)

type viewOptions struct {
	kvclient.Level
	at bool
}

// At reads the keys as they were at a timestamp of [Tx.Timestamp] or [Batch]. After gc has passed it, by
// default after ten minutes, the error is [ErrTooOld].
func At(ts Timestamp) ViewOption { return func(o *viewOptions) { o.At, o.at = uint64(ts), true } }

// Stale lets any replica answer, even while a majority of the stores is down. The snapshot is consistent, and
// usually a second or two old. If it would be older than maxAge, View reads the present instead. A maxAge of
// 0 accepts any age.
func Stale(maxAge time.Duration) ViewOption {
	return func(o *viewOptions) { o.Stale, o.MaxStale = true, maxAge }
}

// View runs fn once, in a transaction that only reads. It reads one snapshot, which has all commits that were
// acknowledged before the call, unless an option selects another one. It has no conflicts, and no limit on
// how much it reads. View returns fn's error, or else the error of a read that has failed.
func (db *DB) View(ctx context.Context, fn func(tx *Tx) error, options ...ViewOption) error {
	snapshot, err := db.snapshot(ctx, options)
	if err != nil {
		return public(ctx, err)
	}
	tx := &Tx{db: db, ctx: ctx, txn: db.kv.Keys().View(snapshot)}
	if err := tx.run(fn); err != nil {
		return err
	}
	return public(ctx, tx.commit(false))
}

// snapshot returns the zero value for the present.
func (db *DB) snapshot(ctx context.Context, options []ViewOption) (keyclient.Snapshot, error) {
	if len(options) == 0 {
		return keyclient.Snapshot{}, nil
	}
	if db.life.Err() != nil { // the error of a closed connection would blame the cluster
		return keyclient.Snapshot{}, errClosed
	}
	var o viewOptions
	for _, apply := range options {
		apply(&o)
	}
	if o.at && o.At == 0 {
		return keyclient.Snapshot{}, errorf(ErrInvalid, "the timestamp of At is 0")
	}
	s, err := db.kv.Snapshot(ctx, o.Level)
	return keyclient.Snapshot{TS: s.TS, Stale: s.Stale}, err
}

// Get returns the present value of a key, or [ErrNotFound]. It is as consistent as a [DB.View], and usually
// needs one round trip instead of two.
func (db *DB) Get(ctx context.Context, key []byte) ([]byte, error) {
	if err := cmp.Or(checkKey(key), db.checkUsable(ctx)); err != nil {
		return nil, err
	}
	row, err := db.kv.Keys().GetPresent(ctx, key)
	if err == nil && row.Value == nil {
		return nil, ErrNotFound
	}
	return row.Value, public(ctx, err)
}

// Scan is [Tx.Scan] in a [DB.View] of its own, which begins with the loop. All rows are from one snapshot,
// however many they are. A scan of few rows usually needs one round trip instead of two.
func (db *DB) Scan(ctx context.Context, r Range, options ...ScanOption) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		rows, ok, err := db.scanPresent(ctx, r, scanOptionsOf(options))
		switch {
		case err != nil:
			yield(Row{}, public(ctx, err))
		case ok:
			for _, row := range rows {
				if !yield(Row{row.Key, row.Value}, nil) {
					break
				}
			}
		default:
			db.scanInView(ctx, r, options, yield)
		}
	}
}

// scanPresent tries a scan without a timestamp.
func (db *DB) scanPresent(ctx context.Context, r Range, o scanOptions) (rows []keyclient.Row, ok bool, err error) {
	if err := db.checkUsable(ctx); err != nil {
		return nil, false, err
	}
	parts := kvclient.WithoutReceipts(keyrange.Range(r), o.reverse)
	if len(parts) == 0 || len(parts) > 1 && !o.limited || o.limited && o.limit <= 0 {
		return nil, false, nil
	}
	rows, ok, err = db.kv.Keys().ScanPresent(ctx, keyclient.Scan{Range: parts[0], Reverse: o.reverse, Limit: o.limit})
	return rows, ok && (len(parts) == 1 || len(rows) == o.limit), err
}

func (db *DB) scanInView(ctx context.Context, r Range, options []ScanOption, yield func(Row, error) bool) {
	began := false
	err := db.View(ctx, func(tx *Tx) error {
		began = true
		tx.Scan(r, options...)(yield)
		return nil
	})
	if !began { // otherwise the loop has received the error
		yield(Row{}, err)
	}
}

// checkUsable returns an error if the DB is closed, or if ctx has ended.
func (db *DB) checkUsable(ctx context.Context) error {
	if db.life.Err() != nil {
		return errClosed
	}
	return checkContext(ctx)
}

// Put is [Tx.Put] in a transaction of its own.
func (db *DB) Put(ctx context.Context, key, value []byte, options ...PutOption) error {
	return db.Update(ctx, func(tx *Tx) error { return tx.Put(key, value, options...) })
}

// Delete is [Tx.Delete] in a transaction of its own.
func (db *DB) Delete(ctx context.Context, key []byte) error {
	return db.Update(ctx, func(tx *Tx) error { return tx.Delete(key) })
}
