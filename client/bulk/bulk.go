// Package bulk (internal) writes many sorted rows to a cluster quickly. The stores of all peers of a region
// build tables from its rows, and the region's leader makes the tables visible atomically (ImportSST). Only
// the tables' names go through the raft log.
//
// The rows are divided into parts (part.go). Each part is sent to its region, and sent again after temporary
// errors (place.go). Several parts are written at the same time. Other keys in the range do not change.
package bulk

import (
	"bytes"
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// Row is one key to write.
type Row struct {
	// Key is the user's key, also of transactions.
	Key, Value []byte
	// Delete deletes the key; Value is ignored.
	Delete bool
	// TTL is the number of seconds from now on after which a raw value expires, 0 for never. The stores must be
	// in TTL mode.
	TTL uint64
	// CommitTS is the timestamp of a transaction's version; 0 means Options.CommitTS.
	CommitTS uint64
}

// Source returns the next row, and io.EOF at the end. Keys ascend strictly, except that several versions of
// one key may follow each other, the newest first. The caller copies the row before the next call.
type Source func() (Row, error)

// Options configures a Loader.
type Options struct {
	// Txn is set for a cluster that holds transactions.
	Txn bool
	// Keyspace is the name of the keyspace that gets the rows, with raw keys or transactions. Without it, the
	// rows have API version 1.
	Keyspace string
	// CommitTS is the timestamp of transactions' rows that have none. If it is 0, Open requests a new one.
	CommitTS uint64
	// Source is the Context.RequestSource of all requests.
	Source string
	// Progress is called when more rows are visible, by one goroutine at a time. It may be nil.
	Progress func(rows int, bytes int64)
	// RetryTimeout is how long the rows of one region may fail before the load ends; by default two minutes.
	RetryTimeout time.Duration
	// FullDiskTimeout replaces RetryTimeout while a store's disk is full, unless it is 0.
	FullDiskTimeout time.Duration
	// Waiting is called once for the rows of a region that have failed for some time, with the reason. Like
	// Progress, it is called by one goroutine at a time, and may be nil.
	Waiting func(reason error)
}

// Loader loads rows into one cluster. It is safe for concurrent use.
type Loader struct {
	opts     Options
	pd       *pdgrpc.Client
	cluster  *client.Cluster
	now      uint64    // a timestamp of the scheduler
	opened   time.Time // when it was issued
	partSize int
	// prefix begins each key of the keyspace with the given ID. It is empty without a keyspace.
	prefix   []byte
	keyspace uint32

	progress sync.Mutex
}

// minOpenTimeout is the time that Open gives the schedulers, however short Options.RetryTimeout is.
const minOpenTimeout = 10 * time.Second

// Open prepares loads into a cluster, which must stay open while they run.
func Open(ctx context.Context, c *client.Cluster, opts Options) (_ *Loader, err error) {
	opts.RetryTimeout = cmp.Or(opts.RetryTimeout, 2*time.Minute)
	l := &Loader{opts: opts, cluster: c, partSize: partBytes}
	ctx, cancel := context.WithTimeout(ctx, max(opts.RetryTimeout, minOpenTimeout))
	defer cancel()
	if err := c.Check(ctx); err != nil {
		return nil, err
	}
	if l.pd, err = c.Scheduler(ctx); err != nil {
		return nil, err
	}
	if err := l.findKeyspace(ctx); err != nil {
		return nil, err
	}
	if l.now, err = l.pd.NextTimestamp(ctx); err != nil {
		return nil, errors.Annotate(err, "the schedulers give no timestamp")
	}
	l.opened = time.Now()
	if l.opts.CommitTS == 0 {
		l.opts.CommitTS = l.now
	}
	return l, nil
}

// findKeyspace looks up the keyspace of the rows.
func (l *Loader) findKeyspace(ctx context.Context) error {
	if l.opts.Keyspace == "" {
		return nil
	}
	meta, err := l.pd.Keyspace(ctx, l.opts.Keyspace)
	if err != nil {
		return errors.Annotatef(err, "keyspace %q", l.opts.Keyspace)
	}
	mode := keyspace.Raw
	if l.opts.Txn {
		mode = keyspace.Txn
	}
	l.keyspace, l.prefix = meta.Id, keyspace.Prefix(mode, meta.Id)
	return nil
}

// user returns the user's part of a key.
func (l *Loader) user(key []byte) []byte { return key[min(len(l.prefix), len(key)):] }

// Result describes what a load has written.
type Result struct {
	// Rows are visible, and Bytes is the size of their keys and values.
	Rows, Bytes int64
	// After an error, Next is the first key that may not be visible, and Before is the number of rows before it.
	// Later rows may be visible. Writing a row again does no harm.
	Next   []byte
	Before int64
}

// barrierFor is the time for which the barrier of a load remains after its process was killed.
const barrierFor = 5 * time.Minute

// Load writes the rows of a source, and returns when all of them are visible. Each part becomes visible
// atomically, but the whole load does not. Concurrent loads must not overlap. Each load keeps about 100 MiB
// of rows in memory.
//
// During the load, gc does not pass Options.CommitTS. Otherwise it could remove the record of a deletion that
// is newer than a row with the same key, and the row would become visible again. A caller that loads rows
// with earlier timestamps must protect these itself.
func (l *Loader) Load(ctx context.Context, rows Source) (result Result, err error) {
	if !l.opts.Txn {
		return l.load(ctx, rows)
	}
	name := fmt.Sprintf("shoal-load-%d", l.opts.CommitTS)
	err = barrier.During(ctx, l.pd, name, l.opts.CommitTS, barrierFor, func(ctx context.Context) (err error) {
		result, err = l.load(ctx, rows)
		return err
	})
	ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = barrier.Set(ending, l.pd, name, 0, 0) // else it ends by itself
	return result, err
}

func (l *Loader) load(ctx context.Context, rows Source) (Result, error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	run := load{Loader: l, stop: stop, free: make(chan struct{}, partsAtOnce)}
	err := run.read(ctx, rows)
	if err != nil {
		run.failed(run.reading, run.started, err)
	}
	run.parts.Wait()
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	return run.result, err
}

// partsAtOnce is the number of parts that are written at the same time, while another one is read.
const partsAtOnce = 2

// load is one call of Load.
type load struct {
	*Loader
	stop  context.CancelCauseFunc
	free  chan struct{} // has room for a new part
	parts sync.WaitGroup
	// reading is the first key of the part that is being read, and started is the number of rows before it.
	reading []byte
	started int64

	mu     sync.Mutex
	result Result
}

// read divides the rows into parts, and starts each one.
func (l *load) read(ctx context.Context, rows Source) error {
	p := new(part)
	var prefixed []byte
	for {
		row, err := rows()
		if stderrors.Is(err, io.EOF) {
			return l.start(ctx, p, nil)
		}
		if err != nil {
			return err
		}
		if len(l.prefix) > 0 {
			prefixed = append(append(prefixed[:0], l.prefix...), row.Key...)
			row.Key = prefixed
		}
		if p.size >= l.partSize && !bytes.Equal(p.last, row.Key) {
			if err := l.start(ctx, p, row.Key); err != nil {
				return err
			}
			p = new(part)
		}
		if p.rows == 0 {
			l.reading = bytes.Clone(row.Key)
		}
		if row.CommitTS == 0 {
			row.CommitTS = l.opts.CommitTS
		}
		if row.TTL > 0 { // the stores count from the loader's timestamp
			row.TTL += uint64(time.Since(l.opened) / time.Second)
		}
		p.add(&row, l.timeOf(&row))
	}
}

// start writes a part in the background, once fewer than partsAtOnce others are being written. next is the
// first key of the following part, for which it creates a region.
func (l *load) start(ctx context.Context, p *part, next []byte) error {
	if p.rows == 0 {
		return nil
	}
	select {
	case l.free <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if next != nil {
		l.split(ctx, next)
	}
	before := l.started
	l.started += int64(p.rows)
	l.parts.Go(func() {
		defer func() { <-l.free }()
		l.write(ctx, p.messages, before)
	})
	return nil
}

// failed ends the load, and records the first key that may not be visible.
func (l *load) failed(next []byte, before int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.result.Next == nil || before < l.result.Before {
		l.result.Next, l.result.Before = l.user(next), before
	}
	l.stop(err)
}

// visible counts rows that are visible, and returns their number.
func (l *load) visible(messages []message) (rows int64) {
	size := int64(0)
	for _, m := range messages {
		for rest := m.pairs; len(rest) > 0; rows++ {
			var key, value []byte
			key, value, rest = cutPair(rest)
			size += int64(len(l.user(key)) + len(value))
		}
	}
	l.mu.Lock()
	l.result.Rows += rows
	l.result.Bytes += size
	l.mu.Unlock()
	if l.opts.Progress != nil {
		l.progress.Lock()
		defer l.progress.Unlock()
		l.opts.Progress(int(rows), size)
	}
	return rows
}

// boundary returns a key as stores keep it.
func (l *Loader) boundary(key []byte) []byte {
	if l.opts.Txn || len(l.prefix) > 0 {
		return keys.EncodeBytes(nil, key)
	}
	return key
}
