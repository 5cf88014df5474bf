// Package watch returns the changes of a cluster's keys as they happen. Programs use it to keep a cache, an
// index or a copy up to date, without polling.
//
//	w, err := watch.Open(ctx, []string{"127.0.0.1:2379"}, watch.Options{Prefix: []byte("user/")})
//	for {
//		batch, err := w.Next(ctx)
//		…
//	}
//
// Each batch has changes, and a timestamp Resolved: all changes up to it have been returned, so whole
// transactions. A program that saves this timestamp continues there after a restart (Options.From), and
// misses nothing. A program that keeps a copy calls Follow instead, which begins with the present values.
// docs/use/changes.md has the guarantees, examples, and what to do after each error.
package watch

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/internal/watchprogress"
	"github.com/shoal-kv/shoal/internal/watchsort"
	"github.com/shoal-kv/shoal/rpc"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// Options select the changes. The zero value selects all changes outside of keyspaces from now on.
type Options struct {
	// Prefix selects the keys that begin with it.
	Prefix []byte
	// Keyspace selects the raw keys of the keyspace with this name, such as DEFAULT, or with Txn the keys of
	// its transactions. All keys and ranges are then those that the keyspace's clients use. Without Keyspace,
	// the watcher follows all raw keys or all transactions, depending on what the cluster holds. In a cluster
	// with keyspaces, those are the transactions that belong to no keyspace.
	Keyspace string
	// AllKeyspaces adds the transactions of all keyspaces to a watcher without Keyspace. Their keys begin with
	// the prefixes of their keyspaces. Follow refuses it in a cluster with keyspaces.
	AllKeyspaces bool
	// Txn selects transactions. Then a cluster of raw keys is an error.
	Txn bool
	// From selects the changes above this timestamp. 0 means now. Raw keys have only present values.
	From uint64
	// Until, unless 0, is for a program that examines the changes up to this past timestamp, and closes the
	// watcher when Resolved has reached it. The stores resolve it at once, and the watcher omits later changes.
	// Without Sorted, it may return a change again where another watcher gets a *LimitError.
	Until uint64
	// Old adds the value before each change of a transaction. Raw keys have no old values.
	Old bool
	// Reserved adds the keys of transactions that begin with \xff\xffshoal/, in which the cluster stores leases,
	// TTLs and the HTTP gateway's receipts. A Prefix that begins with these bytes also selects them.
	Reserved bool
	// OwnKeys omits these reserved keys, whatever Prefix and Reserved select. It is for a Prefix that comes from
	// the program's users.
	OwnKeys bool
	// Sorted holds the changes of transactions back until Resolved has reached them. Each batch then has whole
	// transactions, in the order of their commits.
	Sorted bool
	// Memory limits what the watcher keeps of the changes above Resolved, in bytes; see LimitError. The default
	// is 256 MiB.
	Memory int
	// Hold is how long the cluster keeps old versions for this watcher after Close, so that it can continue
	// from its last timestamp. Without it, gc can delete them after its own life-time. After a crash, the
	// cluster keeps them for at least 10 minutes. While grants are enforced, only an admin may set it, and the
	// watcher of another client gets a *TooOldError if it is further behind than the life-time.
	Hold time.Duration
	// NoBarrier keeps the watcher from holding back gc, and Hold has no effect. The watcher then gets a
	// *TooOldError if it is further behind than gc's life-time.
	NoBarrier bool
	// Held is for the watch of a consumer, which package shoal and the HTTP gateway provide. From may then be as
	// old as the keyspace's consumers keep the changes, and the watcher sets no barrier. With Sorted, it sorts
	// changes beyond Memory in temporary files. If these have no room, it returns the oldest changes before its
	// *LimitError, so that the next watcher gets further.
	Held bool
	// ManualAck is for a program that saves batches later than its next call of Next. The cluster then keeps
	// old versions from the last timestamp of Watcher.Ack on. Without it, each call of Next acknowledges the
	// batch before.
	ManualAck bool
	// ID names the watcher. Two watchers that run at the same time need different IDs. By default it is random.
	ID string
	// ClusterID is the only cluster that Open accepts at the addresses. With 0, it accepts any.
	ClusterID uint64
	// TLS names the files of certificates, if the cluster uses them.
	TLS struct{ CA, Cert, Key string }
	// TLSConfig replaces TLS for certificates that are not in files.
	TLSConfig *tls.Config
	// Warn receives texts for an administrator, such as why a range has no changes at the moment. It must not
	// block. It may be nil.
	Warn func(text string)
}

// Change is a change of one key: by a committed transaction, or by an applied write of a raw key.
type Change struct {
	Key, Value []byte
	// Old is the value before the change, if Options.Old is set. It is nil if there was none.
	Old     []byte
	Deleted bool
	// StartTS identifies the transaction. It was committed at CommitTS. Raw keys have neither.
	StartTS, CommitTS uint64
	// Expires is when a raw value expires. No other change follows then. It is zero for a value without expiry.
	Expires time.Time
}

// Range is a range of keys. An empty End means the end of the key space.
type Range struct{ Start, End []byte }

// Contains reports whether a key is in the range.
func (r Range) Contains(key []byte) bool { return keyrange.Range(r).Contains(key) }

// Gap means that keys of transactions in a range may have changed without a Change: by a bulk load, by the
// deletion of a range, or by a recovery after a lost majority. A copy of these keys must be read again. The
// same gap may be reported more than once.
type Gap struct {
	Range
	// After is a timestamp up to which the changes of the range are complete.
	After uint64
	// Cause names the operation, for people.
	Cause string
}

// Batch has the next changes. Those of a key are in order.
type Batch struct {
	// Reset is only for raw keys, which have no old versions: the changes of these ranges begin again with all
	// present values. The program must forget what it knows of the ranges before it applies Changes.
	Reset   []Range
	Changes []Change
	// Resolved never decreases. All changes with a CommitTS up to it have been returned, in this batch or an
	// earlier one. For raw keys it means that all writes were returned that were acknowledged before this
	// timestamp, and it is 0 while the values of a range in Reset are not complete.
	Resolved uint64
	// Gaps are only for transactions. A gap is returned no later than the first Resolved above its After.
	Gaps []Gap
}

// TooOldError means that the cluster has deleted versions that the watcher needs, or never had them: the
// cluster was restored, or the keyspace was created again. The program must read all keys again, and watch
// from the timestamp of that read.
type TooOldError struct {
	// From is the timestamp from which changes were wanted, and SafePoint the oldest possible one.
	From, SafePoint uint64
}

func (e *TooOldError) Error() string {
	return fmt.Sprintf("the changes after timestamp %d are not complete any more: the oldest possible timestamp is %d; read all keys again, and watch from the time of that read",
		e.From, e.SafePoint)
}

// RefusedError means that the cluster does not serve the watcher. Another attempt fails too, until an
// administrator changes something: a grant is missing, the certificate is refused, the keyspace is disabled
// or does not exist, or the cluster holds other data.
type RefusedError struct{ Reason string }

func (e *RefusedError) Error() string { return e.Reason }

// LimitError means that the changes above Resolved need more than Options.Memory, because a transaction holds
// Resolved back, or because the watcher is far behind. A watcher with Options.Sorted ends at once. Any other
// continues, and ends only when a feed begins again, because it could then return changes twice. The program
// can continue from the last Resolved once the transaction has ended. A sorted watcher that is far behind
// needs more memory, or must read all keys again, as Follow does.
type LimitError struct{ Limit int }

func (e *LimitError) Error() string {
	return fmt.Sprintf("the changes above the resolved timestamp need more memory than the limit of %d bytes: an unfinished transaction holds it back, or the watcher is far behind; end that transaction, raise the limit, or read all keys again",
		e.Limit)
}

const defaultMemory = 256 << 20

// maxWaiting is the size of the changes that wait for Next. Beyond it, the watcher receives nothing more.
const maxWaiting = 16 << 20

// Watcher returns changes.
type Watcher struct {
	options Options
	pd      *pdgrpc.Client
	cluster *client.Cluster
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	// barrier is the name of the watcher's barrier, which holds back gc.
	barrier string
	// look wakes the goroutine that looks up regions, and more a caller of Next.
	look, more chan struct{}
	own        ownKeys

	mu   sync.Mutex // guards the fields below
	room *sync.Cond // signals that Next has taken the waiting changes
	// from is true if Options.From was set.
	from   bool
	space  space
	ranges *watchprogress.Ranges
	stores map[uint64]*storeStream
	// named has the leaders that stores have named for the next registration, by region.
	named map[uint64]*metapb.Peer
	// changes wait for Next, and waiting is their size. returned is the last Resolved.
	changes []Change
	resets  []Range
	gaps    []Gap
	sorter  watchsort.Sorter
	// first is the Resolved of the first batch, until that is returned. It waits while unsure is set: the
	// cluster may hold raw keys, whose present values must precede any Resolved. empty is set if a store has
	// reported that the cluster holds nothing yet.
	first         uint64
	unsure, empty bool
	waiting       int
	returned      uint64
	// handled is the Resolved of the last batch that the program has acknowledged.
	handled uint64
	// resumed is when the watcher last began to receive again, after it had waited for Next.
	resumed time.Time
	// raw is set if the watcher follows raw keys: those of a keyspace, or all, once a store reports that the
	// cluster holds them. begun is set once a feed has begun.
	raw, begun bool
	// held is set once the scheduler has accepted the barrier.
	held bool
	// neededAt is when the timestamp from which the watcher needs versions last moved, to lastNeeded.
	neededAt   time.Time
	lastNeeded uint64
	err        error
}

// Open begins to watch. schedulers are addresses, host:port. For transactions, the first batch has no
// changes, and its Resolved is the timestamp after which they begin.
func Open(ctx context.Context, schedulers []string, o Options) (*Watcher, error) {
	if o.ID == "" {
		o.ID = rand.Text()
	}
	if o.Memory < 0 {
		return nil, errors.Errorf("Options.Memory is %d; it must be at least 0", o.Memory)
	}
	if o.Held && o.AllKeyspaces {
		return nil, errors.New("Options.Held is for one keyspace, and contradicts Options.AllKeyspaces")
	}
	o.Memory, o.NoBarrier = cmp.Or(o.Memory, defaultMemory), o.NoBarrier || o.Held
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	cluster, err := client.New(client.Options{
		PD: strings.Join(pdgrpc.NewAddresses(schedulers).All(), ","), ID: o.ClusterID,
		Files: rpc.Files{CA: o.TLS.CA, Cert: o.TLS.Cert, Key: o.TLS.Key, Client: o.TLSConfig},
	})
	if err != nil {
		return nil, err
	}
	w := &Watcher{
		options: o, barrier: "watch-" + o.ID, look: make(chan struct{}, 1), more: make(chan struct{}, 1),
		cluster: cluster, named: make(map[uint64]*metapb.Peer), stores: make(map[uint64]*storeStream),
		sorter: watchsort.Sorter{Memory: o.Memory, Backlog: o.Held, Warn: o.Warn},
	}
	w.room, w.from = sync.NewCond(&w.mu), o.From > 0
	if err := w.begin(ctx); err != nil {
		w.cluster.Close()
		return nil, err
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.running.Go(w.lookUp)
	w.running.Go(w.renew)
	w.running.Go(w.followCluster)
	return w, nil
}

// begin determines which keys the watcher follows, and from when on.
func (w *Watcher) begin(ctx context.Context) (err error) {
	o := &w.options
	if w.pd, err = w.cluster.Scheduler(ctx); err != nil {
		return err
	}
	if w.space, err = w.findSpace(ctx); err != nil {
		return err
	}
	start, end := w.space.stored(o.Prefix)
	if w.raw = o.Keyspace != "" && !o.Txn; w.raw {
		if w.from {
			return errFromRaw
		}
		w.ranges = watchprogress.New(start, end, 0)
		return nil
	}
	if o.From == 0 {
		if o.From, err = w.pd.GetTimestamp(ctx); err != nil {
			return err
		}
	} else if err := w.checkOrigin(ctx); err != nil {
		return err
	}
	w.ranges = watchprogress.New(start, end, o.From)
	w.ranges.Limit, w.first, w.unsure = o.Memory, o.From, !w.from && !o.Txn
	w.ranges.Await(o.Until)
	return w.hold(ctx, o.From, true) // before the first feed, or gc might pass it
}

var errFromRaw = errors.NewNoStackError("changes of the past exist only for transactions")

// Next waits until there are changes, or Resolved has increased. Only one goroutine may call it. After an
// error that is not from ctx, every later call returns the same error.
func (w *Watcher) Next(ctx context.Context) (Batch, error) {
	if w.options.Keyspace == "" && !w.options.AllKeyspaces {
		return w.nextOwn(ctx)
	}
	return w.next(ctx)
}

func (w *Watcher) next(ctx context.Context) (Batch, error) {
	for {
		if b, ok, err := w.take(); ok || err != nil {
			return b, err
		}
		select {
		case <-w.more:
		case <-ctx.Done():
			return Batch{}, ctx.Err()
		}
	}
}

func (w *Watcher) take() (b Batch, ok bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.options.ManualAck {
		w.handled = w.returned
	}
	if w.err != nil {
		return b, false, w.err
	}
	if w.first > 0 {
		if w.unsure {
			return b, false, nil
		}
		w.first, w.returned = 0, w.first
		return Batch{Resolved: w.returned}, true, nil
	}
	b = Batch{Reset: w.resets, Changes: w.changes, Gaps: w.gaps, Resolved: w.ranges.Least()}
	w.resets, w.changes, w.gaps, w.waiting = nil, nil, nil, 0
	w.room.Broadcast()
	if w.options.Sorted && !w.raw {
		w.sort(&b)
	}
	if len(b.Changes)+len(b.Reset)+len(b.Gaps) == 0 && b.Resolved <= w.returned {
		return b, false, nil
	}
	w.returned = b.Resolved
	return b, true, nil
}

// Ack records that the program has saved all changes up to a Resolved, and will not continue from an earlier
// timestamp. It is for Options.ManualAck, and any goroutine may call it.
func (w *Watcher) Ack(resolved uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.handled = max(w.handled, min(resolved, w.returned))
}

var errClosed = errors.NewNoStackError("the watcher is closed")

// releaseTimeout limits how long Close waits for the scheduler.
const releaseTimeout = 3 * time.Second

// Close ends the watcher. The cluster keeps old versions for another Options.Hold.
func (w *Watcher) Close() error {
	w.fail(errClosed)
	w.cancel()
	w.running.Wait()
	w.mu.Lock()
	w.sorter.Close()
	w.mu.Unlock()
	if w.held {
		ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
		defer cancel()
		_, _ = w.setBarrier(ctx, w.needed(), w.options.Hold) // otherwise the last one expires
	}
	w.cluster.Close()
	return nil
}

// needed returns the timestamp from which the program may have to continue. A batch does not count
// until the program acknowledges it: it may fail to save that batch, and then continues from the one before.
func (w *Watcher) needed() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return max(w.handled, w.options.From)
}

// fail ends the watcher with its first error.
func (w *Watcher) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = err
	}
	w.room.Broadcast()
	signal(w.more)
}

func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// renewEvery is how often the watcher renews its gc barrier, and leastHold the least time after which the
// barrier of a process that was killed expires.
const renewEvery, leastHold = time.Minute, 10 * time.Minute

func (w *Watcher) renew() {
	for wait.Sleep(w.ctx, renewEvery) {
		w.checkHold()
	}
}

// checkHold renews the barrier. It ends the watcher if versions are gone.
func (w *Watcher) checkHold() {
	w.mu.Lock()
	raw := w.raw
	w.mu.Unlock()
	if raw {
		return
	}
	at := w.needed()
	stuck := w.stuck(at, time.Now())
	if stuck {
		w.options.Warn("the watcher has not advanced for a day, and no longer asks the cluster to keep old versions")
	}
	err := w.hold(w.ctx, at, !stuck)
	if _, old := err.(*TooOldError); old {
		w.fail(err)
	} else if err != nil && w.ctx.Err() == nil {
		w.options.Warn("the scheduler does not hear which old versions are needed: " + err.Error())
	}
}

// maxStuck is how long a watcher that does not advance renews its barrier. Otherwise a program that hangs
// would prevent gc in the whole cluster without a limit.
const maxStuck = 24 * time.Hour

// stuck reports whether the watcher has needed the same timestamp for too long.
func (w *Watcher) stuck(needed uint64, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if needed != w.lastNeeded {
		w.lastNeeded, w.neededAt = needed, now
	}
	return now.Sub(w.neededAt) > maxStuck
}

// hold makes gc keep all versions above a timestamp, and the newest ones below it. Without barrier, or if the
// client may not set one, gc keeps them for its life-time. This is enough for a watcher that is not far
// behind.
func (w *Watcher) hold(ctx context.Context, at uint64, barrier bool) (err error) {
	var least uint64
	if barrier = barrier && !w.options.NoBarrier; barrier {
		least, err = w.setBarrier(ctx, at, max(w.options.Hold, leastHold))
	}
	w.mu.Lock()
	w.held = w.held || barrier && err == nil
	progress := w.ranges.Least()
	w.mu.Unlock()
	if !barrier || status.Code(err) == codes.PermissionDenied && w.options.Hold == 0 {
		at = max(at, progress)
		var h pdgrpc.History
		h, err = w.pd.History(ctx, w.options.Keyspace)
		if least = h.SafePoint; w.options.Held {
			least = h.Held
		}
	}
	if err == nil && least > at {
		return &TooOldError{From: at, SafePoint: least}
	}
	return errors.Annotate(err, "old versions cannot be kept")
}

// setBarrier sets or removes the watcher's barrier. Only a watcher with Hold needs the right to do so.
func (w *Watcher) setBarrier(ctx context.Context, at uint64, ttl time.Duration) (least uint64, err error) {
	if w.options.Hold == 0 {
		ctx = rpc.Optional(ctx)
	}
	return w.pd.SetBarrier(ctx, w.barrier, at, ttl)
}
