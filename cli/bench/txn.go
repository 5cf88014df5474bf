package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	stderrors "errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/proto/errtext"
)

// The workloads of transactions; Read and Mixed are among them too, and aging.go has more.
const (
	Insert          Workload = "insert" // adds a new key
	ReadModifyWrite Workload = "rmw"    // adds one to the amount of a key
	Bank            Workload = "bank"   // moves a part of one key's amount to another key
	Add             Workload = "add"    // adds one to a decimal amount, without reading it
)

const txnWorkloads = "read, insert, rmw, bank, absent, scan, reverse, list, queue, add or mixed"

// Txn is a run of transactions. Each key holds an amount. All keys are equally likely.
type Txn struct {
	Options
	// Client is the library that runs the transactions; empty means ClientGo.
	Client    string
	Workload  Workload
	ValueSize int
	Keys      int
	// Rows is the number of keys that a scan reads, and Overwrites how often the load writes each key again.
	Rows, Overwrites int
	TxnMode
	// Check adds up all amounts in one snapshot after another, during the run and at its end.
	Check bool
	// Loaded means that an earlier run with the same keys has written them.
	Loaded bool
}

// TxnMode is how transactions lock and commit.
type TxnMode struct {
	// Pessimistic transactions lock their keys before they read them, and wait for each other. Fair ones lock
	// one key at a time, and the store hands each lock to the oldest transaction that waits for it.
	Pessimistic, Fair bool
	// AsyncCommit and OnePC let the client library commit in fewer steps.
	AsyncCommit, OnePC bool
}

func (o *Txn) validate() error {
	if err := o.validateClient(); err != nil {
		return err
	}
	if o.Fair && !o.Pessimistic {
		return errors.New("--fair needs --pessimistic: only pessimistic transactions wait for locks")
	}
	if o.Loaded && o.Check && o.Workload != Bank {
		return errors.New("--check cannot be used with --loaded, except in the bank: it must know the total before the run")
	}
	switch o.Workload {
	case Read, Insert, ReadModifyWrite, Bank, Add:
	case Absent, Scan, Reverse, List, Queue, Mixed:
		if o.Check || o.Pessimistic {
			return errors.New("--check and --pessimistic need --workload read, insert, rmw or bank")
		}
		if most := o.maxRows(); o.Rows < 1 || o.Rows > most {
			return errors.Errorf("--rows is %d; it must be between 1 and %d", o.Rows, most)
		}
	default:
		return errors.Errorf("--workload is %q; it must be %s", string(o.Workload), txnWorkloads)
	}
	if o.Overwrites < 0 {
		return errors.Errorf("--overwrites is %d; it must not be negative", o.Overwrites)
	}
	if err := checkValueSize(o.ValueSize); err != nil {
		return err
	}
	least := 1
	if o.Workload == Bank {
		least = 2
	}
	if o.Keys < least || o.Keys > maxKeys {
		return errors.Errorf("--keys is %d; it must be between %d and %d", o.Keys, least, maxKeys)
	}
	return o.Options.validate()
}

// RunTxn does one run. If ctx ends earlier, the run stops early and returns the measurements so far.
func RunTxn(ctx context.Context, o Txn) (*Result, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	return connected(ctx, o.Options, rawclient.OpenTxnIn, func(client *txnkv.Client, servers *servers) (*Result, error) {
		if o.Client != OwnClient {
			return runTxn(ctx, o, client, nil, servers)
		}
		db, err := openOwn(ctx, o.Options)
		if err != nil {
			return nil, err
		}
		defer func() { _ = db.Close() }() // all operations have ended
		return runTxn(ctx, o, client, db, servers)
	})
}

func runTxn(ctx context.Context, o Txn, client *txnkv.Client, own *shoal.DB, servers *servers) (*Result, error) {
	b := &txnBench{Txn: o, store: client, own: own, limit: uint64(o.Keys)}
	if err := b.load(ctx); err != nil {
		return nil, errors.Annotate(err, "cannot load the keys")
	}
	var audit *audit
	if o.Check {
		audit = b.audit()
	}
	r := drive(ctx, o.Options, b, servers)
	r.Workload, r.Keys, r.ValueSize, r.Aborts = "txn "+string(o.Workload), o.Keys, o.ValueSize, map[string]int64{}
	if o.Workload == Insert {
		r.Keys = int(b.total.least.Load())
	}
	var aborts, commits int64
	for _, c := range b.clients {
		commits += c.commits
		for reason, n := range c.aborts {
			r.Aborts[reason] += n
			aborts += n
		}
	}
	r.AbortsPerCommit = float64(aborts) / float64(max(commits, 1))
	if o.Check {
		r.Check = audit.end()
	}
	return r, nil
}

// txnBench is one run of transactions.
type txnBench struct {
	Txn
	store *txnkv.Client
	// own runs the transactions instead of store, unless it is nil.
	own *shoal.DB
	// limit is above the numbers of all keys.
	limit   uint64
	total   total
	clients []*txnClient
}

// opening is the amount of each key before the run.
const opening = 1000

// load writes the keys. Inserts use new keys in each run, because their prefix contains a timestamp.
func (b *txnBench) load(ctx context.Context) error {
	if b.Workload == Insert {
		now, err := b.store.GetTimestamp(ctx)
		if err != nil {
			return err
		}
		b.Prefix, b.limit = fmt.Sprintf("%s%016x/", b.Prefix, now), 1<<63
		txn, err := b.store.Begin()
		if err == nil {
			_, _, err = b.sum(txn) // a cluster of raw keys refuses reads too
		}
		return err
	}
	if b.Workload == Queue || b.Workload == Absent && b.Loaded {
		return nil
	}
	b.total.begin(uint64(b.Keys) * opening)
	b.total.end(uint64(b.Keys)*opening, nil)
	if b.Loaded {
		_, err := b.store.GetSnapshot(math.MaxUint64).Get(ctx, b.key(b.limit-1))
		return errors.Annotatef(err, "--loaded needs the key %s", b.key(b.limit-1))
	}
	for range 1 + b.Overwrites {
		if err := b.changeAll(ctx, (*txnkv.KVTxn).Set); err != nil {
			return err
		}
	}
	if b.Workload != Absent {
		return nil
	}
	return b.changeAll(ctx, func(txn *txnkv.KVTxn, key, _ []byte) error { return txn.Delete(key) })
}

// changeAll calls change for each key with its opening value, and commits the changes in batches.
func (b *txnBench) changeAll(ctx context.Context, change func(txn *txnkv.KVTxn, key, value []byte) error) error {
	size := batches{items: b.Keys, bytes: b.ValueSize, clients: b.Clients}
	return inBatches(ctx, size, func(ctx context.Context, first, end int) error {
		txn, err := b.store.Begin()
		if err != nil {
			return err
		}
		value := make([]byte, b.ValueSize)
		for key := uint64(first); key < uint64(end); key++ {
			if b.Workload == Add {
				value = strconv.AppendUint(value[:0], opening, 10)
			} else {
				stamp(value, int(key), opening)
			}
			if err := change(txn, b.key(key), value); err != nil {
				return err
			}
		}
		return txn.Commit(ctx)
	}, b.Progress)
}

func (o *Txn) key(n uint64) []byte { return fmt.Appendf(nil, "%s%019d", o.Prefix, n) }

// amount returns what a key holds.
func (b *txnBench) amount(key, value []byte) (uint64, error) {
	switch {
	case len(value) == 0:
		return 0, errMissing
	case b.Workload == Add:
		return strconv.ParseUint(string(value), 10, 64)
	case len(value) != b.ValueSize || string(b.key(binary.BigEndian.Uint64(value))) != string(key):
		return 0, errWrong
	}
	return binary.BigEndian.Uint64(value[8:]), nil
}

// The kinds of operations of the workload Mixed.
const (
	mixGet = iota
	mixPut
)

func (b *txnBench) kinds() []string {
	if b.Workload == Mixed {
		return []string{mixGet: "get", mixPut: "put"}
	}
	return []string{string(b.Workload)}
}

func (b *txnBench) client(id int) actor {
	c := &txnClient{
		txnBench: b, id: id, draws: newDraws(b.Seed), value: make([]byte, b.ValueSize), aborts: map[string]int64{},
	}
	b.clients = append(b.clients, c)
	if b.own != nil {
		return ownClient{c}
	}
	return c
}

// txnClient is one client. It restarts a transaction until it commits or fails with a permanent error.
type txnClient struct {
	*txnBench
	id    int
	draws *draws
	kind  int
	keys  []uint64
	part  uint64 // what a transfer moves, if the key holds so much
	value []byte
	// aborts and commits include the warm-up.
	aborts  map[string]int64
	commits int64
}

func (c *txnClient) draw(n uint64) int {
	r := c.draws.of(n)
	c.keys = append(c.keys[:0], r.Uint64N(uint64(c.Keys)))
	switch c.Workload {
	case Insert:
		c.keys[0] = hash(n)
	case Bank:
		other := r.Uint64N(uint64(c.Keys) - 1)
		if other >= c.keys[0] {
			other++
		}
		c.keys, c.part = append(c.keys, other), 1+r.Uint64N(opening/10)
	case Mixed:
		c.kind = r.IntN(2)
	}
	return c.kind
}

func (c *txnClient) do(ctx context.Context) error {
	for {
		err := c.try(ctx)
		if err == nil {
			c.commits++
		}
		reason := abortReason(err)
		if reason == "" {
			return err
		}
		c.aborts[reason]++
	}
}

// conflictNames are the short names of the conflicts between transactions.
var conflictNames = map[kvrpcpb.WriteConflict_Reason]string{
	kvrpcpb.WriteConflict_Optimistic:       "write conflict",
	kvrpcpb.WriteConflict_PessimisticRetry: "lock conflict",
	kvrpcpb.WriteConflict_SelfRolledBack:   "rolled back",
}

// abortReason returns why a transaction was aborted and should be restarted; "" for other errors.
func abortReason(err error) string {
	var conflict *tikverr.ErrWriteConflict
	var deadlock *tikverr.ErrDeadlock
	var retry *tikverr.ErrRetryable
	switch {
	case stderrors.As(err, &conflict):
		if name, ok := conflictNames[conflict.Reason]; ok {
			return name
		}
		return conflict.Reason.String()
	case stderrors.As(err, &deadlock):
		return "deadlock"
	case stderrors.As(err, &retry): // its locks had expired, so another client removed them
		return "rolled back"
	case err != nil && strings.Contains(err.Error(), errtext.PessimisticLockNotFound): // its leader has failed
		return "lock lost"
	}
	return ""
}

// try does the transaction once.
func (c *txnClient) try(ctx context.Context) error {
	txn, err := c.store.Begin()
	if err != nil {
		return err
	}
	txn.SetPessimistic(c.Pessimistic)
	txn.SetEnableAsyncCommit(c.AsyncCommit)
	txn.SetEnable1PC(c.OnePC)
	if err := c.change(ctx, txn); err != nil {
		_ = txn.Rollback() // the first error is the cause
		return err
	}
	c.total.begin(c.added())
	err = txn.Commit(ctx)
	c.total.end(c.added(), err)
	return err
}

// added returns what one transaction adds to the total.
func (o *Txn) added() uint64 {
	if o.Workload == Insert || o.Workload == ReadModifyWrite || o.Workload == Add {
		return 1
	}
	return 0
}

func (c *txnClient) change(ctx context.Context, txn *txnkv.KVTxn) error {
	if c.ages() {
		return c.age(ctx, txn)
	}
	amounts, err := c.read(ctx, txn)
	if err != nil {
		return err
	}
	return c.write(txn.Set, amounts)
}

// write puts the new amounts of the transaction's keys, given those that it has read.
func (c *txnClient) write(put func(key, value []byte) error, amounts []uint64) error {
	set := func(i int, amount uint64) error {
		stamp(c.value, int(c.keys[i]), amount)
		return put(c.key(c.keys[i]), c.value)
	}
	switch c.Workload {
	case Insert:
		return set(0, 1)
	case ReadModifyWrite:
		return set(0, amounts[0]+1)
	case Bank:
		part := min(c.part, amounts[0])
		if err := set(0, amounts[0]-part); err != nil {
			return err
		}
		return set(1, amounts[1]+part)
	}
	return nil
}

func (c *txnClient) drawnKeys() [][]byte {
	keys := make([][]byte, len(c.keys))
	for i, n := range c.keys {
		keys[i] = c.key(n)
	}
	return keys
}

// read returns the amounts of the transaction's keys, and locks them first if it is a pessimistic one. An
// insert reads nothing.
func (c *txnClient) read(ctx context.Context, txn *txnkv.KVTxn) (amounts []uint64, err error) {
	keys := c.drawnKeys()
	var values map[string][]byte
	switch {
	case c.Fair && c.Workload != Read:
		values, err = c.lockFairly(ctx, txn, keys)
	case c.Pessimistic && c.Workload != Read:
		values, err = c.lock(ctx, txn, keys)
	case c.Workload != Insert:
		values, err = get(ctx, txn, keys)
	}
	if err != nil || c.Workload == Insert {
		return nil, err
	}
	for _, key := range keys {
		amount, err := c.amount(key, values[string(key)])
		if err != nil {
			return nil, err
		}
		amounts = append(amounts, amount)
	}
	return amounts, nil
}

func get(ctx context.Context, txn *txnkv.KVTxn, keys [][]byte) (map[string][]byte, error) {
	values := make(map[string][]byte, len(keys))
	if len(keys) == 1 {
		entry, err := txn.Get(ctx, keys[0])
		if tikverr.IsErrNotFound(err) {
			return nil, nil
		}
		values[string(keys[0])] = entry.Value
		return values, err
	}
	found, err := txn.BatchGet(ctx, keys)
	for key, entry := range found {
		values[key] = entry.Value
	}
	return values, err
}

// lockFairly is lock with fair locking, which the client library calls aggressive, and uses only for requests
// with one key. All transactions lock their keys in ascending order, so there is no deadlock.
func (c *txnClient) lockFairly(ctx context.Context, txn *txnkv.KVTxn, keys [][]byte) (map[string][]byte, error) {
	values := make(map[string][]byte, len(keys))
	for _, key := range slices.SortedFunc(slices.Values(keys), bytes.Compare) {
		txn.StartAggressiveLocking()
		locked, err := c.lock(ctx, txn, [][]byte{key})
		if err != nil {
			txn.CancelAggressiveLocking(ctx)
			return nil, err
		}
		txn.DoneAggressiveLocking(ctx)
		maps.Copy(values, locked)
	}
	return values, nil
}

// lock locks keys and returns their values. If one has changed since the timestamp of the request, it asks
// again with a new timestamp.
func (c *txnClient) lock(ctx context.Context, txn *txnkv.KVTxn, keys [][]byte) (map[string][]byte, error) {
	at := txn.StartTS()
	for {
		request := kv.NewLockCtx(at, kv.LockAlwaysWait, time.Now())
		request.InitReturnValues(len(keys))
		err := txn.LockKeys(ctx, request, keys...)
		if tikverr.IsErrWriteConflict(err) {
			c.aborts[abortReason(err)]++
			if at, err = c.store.GetTimestamp(ctx); err == nil {
				continue
			}
		}
		values := make(map[string][]byte, len(keys))
		for key, value := range request.Values {
			values[key] = value.Value
		}
		return values, err
	}
}
