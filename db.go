package shoal

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/client/tracing"
	"github.com/shoal-kv/shoal/internal/errcode"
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
	// TLSConfig replaces TLS for certificates that are not in files. It needs RootCAs, and Certificates or
	// GetClientCertificate. Without a ServerName, each server's certificate must be valid for its host.
	TLSConfig *tls.Config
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
	onAttempt        atomic.Pointer[func(context.Context, Attempt)]
	// watchMemory is 0 except in tests, for the default of package watch.
	watchMemory int
	// refusal is nil unless all schedulers have refused the certificate at the last check (certificate.go).
	refusal atomic.Pointer[pdapi.UnreachableError]

	// life ends at Close. mu orders that end with the start of background goroutines.
	life       context.Context
	end        context.CancelFunc
	mu         sync.Mutex
	background sync.WaitGroup
	// committing is locked for reading by each commit, so that Close can wait for them.
	committing sync.RWMutex
}

const (
	// openTimeout limits the wait of Open for a cluster, and closeTimeout that of Close for unfinished commits.
	openTimeout, closeTimeout = 10 * time.Second, 2 * time.Second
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
	files := rpc.Files{CA: o.TLS.CA, Cert: o.TLS.Cert, Key: o.TLS.Key, Client: o.TLSConfig}
	if err := files.Check("Options.TLS.CA", "Options.TLS.Cert", "Options.TLS.Key"); err != nil {
		return nil, errorf(ErrInvalid, "%v", err)
	}
	cluster, err := client.New(client.Options{PD: strings.Join(schedulers, ","), Files: files})
	if err != nil {
		return nil, errorf(ErrInvalid, "%v", err)
	}
	db := &DB{options: o, cluster: cluster}
	if err := db.connect(ctx); err != nil {
		cluster.Close()
		return nil, db.public(ctx, err)
	}
	db.life, db.end = context.WithCancel(context.Background())
	if files.Enabled() {
		db.background.Go(db.followCertificate)
	}
	return db, nil
}

// connect repeats its attempts, because a program may start together with its cluster.
func (db *DB) connect(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	options := kvclient.Options{Keyspace: db.options.Keyspace, Grace: grace, UnlimitedReads: true}
	for pauses := (wait.Backoff{First: 50 * time.Millisecond, Longest: time.Second}); ; {
		kv, failure := kvclient.Open(ctx, db.cluster, options)
		if failure == nil || err == nil || ctx.Err() == nil { // an earlier error explains more than the timeout
			db.kv, err = kv, failure
		}
		outage := failure != nil && errcode.Of(failure) == errcode.Unavailable && !db.checkCertificate(ctx)
		if !outage || !pauses.Sleep(ctx) {
			return err
		}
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
	db.background.Wait()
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
func (db *DB) Update(ctx context.Context, fn func(tx *Tx) error) (err error) {
	ctx, span := tracing.Start(ctx, "shoal.update")
	defer endSpan(span, &err)
	held := updateTurn{db: db, store: db.kv.NewStoreTurn()}
	var previous error
	defer held.release(ctx)
	began, pauses := time.Now(), wait.Backoff{First: firstPause, Longest: longestPause}
	for attempt := 1; ; attempt++ {
		tx := &Tx{db: db, ctx: ctx, txn: db.kv.Keys().Begin(), turn: &held, attempt: attempt}
		ts, result, err := tx.try(fn)
		if result == nil {
			held.release(ctx) // the functions may be slow, or use the same keys
			for _, fn := range tx.onCommit {
				fn(ts)
			}
			return nil
		}
		if !errcode.RolledBack(err) {
			return afterRetries(ctx, result, previous)
		}
		if time.Since(began) > retryFor || !awaitRetry(ctx, &held, err, &pauses) {
			return afterRetries(ctx, db.public(ctx, err), previous)
		}
		previous = err
	}
}

// try makes one attempt of an Update. result is the error of fn or of the commit, as the caller sees it.
// ofCommit is the commit's error as the packages below have returned it.
func (tx *Tx) try(fn func(*Tx) error) (ts Timestamp, result, ofCommit error) {
	db, call := tx.db, tx.ctx
	report := db.observe(call, tx.attempt)
	var span tracing.Span
	tx.ctx, span = tracing.Start(call, "shoal.attempt")
	span.Set(attribute.Int("shoal.attempt", tx.attempt))
	defer endSpan(span, &result)
	if result = tx.run(fn); result == nil {
		_, commit := tracing.Start(tx.ctx, "shoal.commit")
		ts, ofCommit = tx.commit()
		tx.turn.noteCommit(tx, ofCommit)
		result = db.public(call, ofCommit)
		endSpan(commit, &result)
	}
	report(result)
	return ts, result, ofCommit
}

// Attempt describes one run of the function of an Update, together with its commit.
type Attempt struct {
	// Number is that of [Tx.Attempt].
	Number   int
	Duration time.Duration
	// Err is nil after a commit. A conflict is an [*Error] with the contended key, also if another run follows.
	Err error
}

// OnAttempt sets a function for logs, metrics or traces. Update, Put and Delete call it after each attempt,
// with their context. It must be quick, and safe for concurrent use. nil removes it.
func (db *DB) OnAttempt(fn func(context.Context, Attempt)) { db.onAttempt.Store(&fn) }

// observe begins an attempt, and returns the function that reports its result.
func (db *DB) observe(ctx context.Context, number int) func(error) {
	fn := db.onAttempt.Load()
	if fn == nil || *fn == nil {
		return func(error) {}
	}
	began := time.Now()
	return func(err error) { (*fn)(ctx, Attempt{number, time.Since(began), err}) }
}

// awaitRetry waits before the next attempt of a transaction, and reports whether ctx is still alive.
func awaitRetry(ctx context.Context, held *updateTurn, err error, pauses *wait.Backoff) bool {
	key := contendedKey(err)
	if key == nil || held.isFor(key) { // the conflicting writer takes no turns in this DB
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

// checkUsable returns an error if the DB is closed, or if ctx has ended.
func (db *DB) checkUsable(ctx context.Context) error {
	if db.life.Err() != nil {
		return errClosed
	}
	return checkContext(ctx)
}

// commit runs a write for which Close waits.
func (db *DB) commit(ctx context.Context, write func() error) error {
	db.committing.RLock()
	defer db.committing.RUnlock()
	if err := db.checkUsable(ctx); err != nil {
		return err
	}
	return write()
}

// inBackground starts a goroutine for which Close waits, unless the DB is closed. It must end with db.life.
func (db *DB) inBackground(work func()) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.life.Err() != nil {
		return errClosed
	}
	db.background.Go(work)
	return nil
}
