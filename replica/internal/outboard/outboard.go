// Package outboard keeps the snapshots of state machines in the user's store, instead of in the data engine.
//
// A snapshot is usually a number of parts among the keys of its group, and travels to other hosts with these
// keys. The obvious way to store it elsewhere is a second kind of transfer, but then hosts with different
// stores could not form a group. So Engine wraps the data engine, and hides where the parts are:
//
//	write    Keep streams the parts into one file of the store. After its Commit, the engine gets a stub with
//	         the file's name, under the common prefix of the parts.
//	read     An iterator that reaches a stub returns the parts from the file. So restores and transfers see
//	         the usual keys.
//	receive  Receive streams received parts into a file. Ingest, on which all groups wait, never calls the
//	         store: it only puts a stub in their place.
//	delete   Whatever deletes the parts deletes the stub. The file is deleted when this is durable, and no
//	         snapshot of the engine shows the stub any more (collect.go).
package outboard

import (
	"io"
	"sync"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Store is replica.SnapshotStore.
type Store interface {
	Create(name string) (Writer, error)
	Open(name string) (io.ReadCloser, error)
	List() ([]string, error)
	Delete(name string) error
}

// Writer is replica.SnapshotWriter.
type Writer interface {
	io.Writer
	Commit() error
	Abort() error
}

// Engine is a data engine whose snapshots of state machines are in a Store.
type Engine struct {
	engine.Engine
	store Store
	// fail stops the host.
	fail func(error)
	// host is the number with which the names of all files begin.
	host uint64
	// wake informs KeepCollecting that a file may have become garbage.
	wake chan struct{}

	mu    sync.Mutex // guards the following fields, and those of the files
	files map[string]*file
	// arrivals are the files of Receive.
	arrivals []*arrival
	// epoch grows whenever a file begins, or its stub is found deleted. readers counts the open snapshots of
	// the engine by the epoch in which they were taken.
	epoch   uint64
	readers map[uint64]int
	// blocked is set while a file waits for a reader.
	blocked bool
}

var _ machine.Keeper = (*Engine)(nil)

// New wraps an engine. Load must be called before the engine's groups are used. fail receives each error of
// the store that must stop the host.
func New(e engine.Engine, store Store, fail func(error)) *Engine {
	return &Engine{
		Engine: e, store: store, fail: fail, wake: make(chan struct{}, 1), files: make(map[string]*file),
		readers: make(map[uint64]int),
	}
}

// failed stops the host after an error of the store, and returns the error with its explanation.
func (e *Engine) failed(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	err = errors.Annotatef(err, "Config.Snapshots "+format, args...)
	e.fail(err)
	return err
}

// Keep implements machine.Keeper.
func (e *Engine) Keep(prefix []byte, write func(io.Writer) error) error {
	name := e.begin(prefix)
	defer e.settle(name)
	s, err := e.writeFile(name, write)
	if err != nil {
		return err
	}
	batch := e.Engine.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.Put(engine.Default, prefix, s.encode())
	return batch.Commit(false)
}

// NewBatch implements engine.Engine.
func (e *Engine) NewBatch() engine.Batch { return &batch{Batch: e.Engine.NewBatch(), e: e} }

// batch wakes the collector if it may have deleted a stub.
type batch struct {
	engine.Batch
	e       *Engine
	deletes bool
}

func (b *batch) DeleteRange(cf engine.CF, start, end []byte) {
	b.deletes = b.deletes || cf == engine.Default
	b.Batch.DeleteRange(cf, start, end)
}

func (b *batch) Commit(sync bool) error {
	err := b.Batch.Commit(sync)
	if b.deletes {
		b.deletes = false
		b.e.wakeUp()
	}
	return err
}

// NewSnapshot implements engine.Engine.
func (e *Engine) NewSnapshot() engine.Snapshot {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.readers[e.epoch]++
	return &snapshot{Snapshot: e.Engine.NewSnapshot(), e: e, epoch: e.epoch}
}

// snapshot keeps the files whose stubs it shows.
type snapshot struct {
	engine.Snapshot
	e     *Engine
	epoch uint64
}

func (s *snapshot) NewIterator(cf engine.CF, o engine.IterOptions) (engine.Iterator, error) {
	it, err := s.Snapshot.NewIterator(cf, o)
	if err != nil || cf != engine.Default || o.KeyOnly {
		return it, err
	}
	return &iterator{Iterator: it, e: s.e}, nil
}

func (s *snapshot) Close() error {
	e := s.e
	e.mu.Lock()
	defer e.mu.Unlock()
	e.readers[s.epoch]--
	if e.readers[s.epoch] == 0 {
		delete(e.readers, s.epoch)
		if e.blocked && s.epoch < e.epoch {
			e.wakeUp()
		}
	}
	return s.Snapshot.Close()
}
