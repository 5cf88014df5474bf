// Package standalone (internal) implements storage.Storage on one engine, without raft: the region with id 1
// covers all keys, and this process is its only replica and always its leader.
//
// It exists for stage 1 of the suites, for tests of the layers above, and for measuring those layers without
// consensus. Since the region never changes, it does not check a request's store, peer, epoch and term. It
// rejects region ids other than 0 (not given) and 1.
//
// A write is queued; if the queue is full, the write is rejected. A single worker collects all waiting
// writes, commits them in one engine batch, and answers each of them. So waiting writes share one commit, and
// one fsync when syncing is on. A read takes an engine snapshot on the caller's goroutine. A write is
// answered only after its commit, so the snapshot shows every write that was acknowledged before the read
// began.
//
// After a failed commit it is unknown which of its writes a restart will find. These writes are undetermined,
// the storage is broken, and it rejects every later write with the same failure.
package standalone

import (
	"context"
	"fmt"
	"sync"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/internal/newest"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// RegionID is the id of the only region.
const RegionID = 1

// term never changes, because there are no elections.
const term = 1

// Options configure a Storage; zero fields take their defaults.
type Options struct {
	// Sync makes every acknowledged write durable. Without it a crash may lose the latest ones.
	Sync bool
	// QueueLength is the number of writes that may wait; more are rejected. The default is 4096.
	QueueLength int
	// BatchBytes is the size at which an engine batch accepts no further write. The default is 1 MiB.
	BatchBytes int
}

func (o Options) withDefaults() Options {
	if o.QueueLength <= 0 {
		o.QueueLength = 4096
	}
	if o.BatchBytes <= 0 {
		o.BatchBytes = 1 << 20
	}
	return o
}

// Storage implements storage.Storage on one engine. New creates it and Close ends it.
type Storage struct {
	engine engine.Engine
	opts   Options
	region *metapb.Region

	mu      sync.RWMutex // read-locked while a request enters, locked by Close
	stopped bool

	queue chan write
	done  chan struct{} // closed when the worker has ended
}

var (
	_ storage.Storage    = (*Storage)(nil)
	_ storage.ManyReader = (*Storage)(nil)
)

// write is a queued request.
type write struct {
	batch []storage.Modify
	done  func(error)
}

// New returns a running Storage over e. The caller closes e after the Storage.
func New(e engine.Engine, opts Options) *Storage {
	opts = opts.withDefaults()
	s := &Storage{
		engine: e,
		opts:   opts,
		region: &metapb.Region{
			Id:          RegionID,
			RegionEpoch: &metapb.RegionEpoch{ConfVer: 1, Version: 1},
			Peers:       []*metapb.Peer{{Id: 1, StoreId: 1}},
		},
		queue: make(chan write, opts.QueueLength),
		done:  make(chan struct{}),
	}
	go s.run()
	return s
}

// Close rejects new requests, performs the queued writes, and returns when the last one is answered.
func (s *Storage) Close() {
	s.mu.Lock()
	if !s.stopped {
		s.stopped = true
		close(s.queue)
	}
	s.mu.Unlock()
	<-s.done
}

// Read implements storage.Storage; done is called before it returns.
func (s *Storage) Read(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.check(ctx, at); err != nil {
		done(nil, err)
		return
	}
	done(&snapshot{Snapshot: s.engine.NewSnapshot(), region: s.region}, nil)
}

// ReadNow implements storage.ManyReader.
func (s *Storage) ReadNow(at []storage.Target) (snaps []storage.Snapshot, end func()) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	snaps = make([]storage.Snapshot, len(at))
	if s.stopped {
		return snaps, func() {}
	}
	owned := s.engine.NewSnapshot()
	shared := storage.Unclosed(owned)
	for i := range at {
		if s.check(context.Background(), at[i]) == nil {
			snaps[i] = &snapshot{Snapshot: shared, region: s.region}
		}
	}
	return snaps, func() { _ = owned.Close() } // an error does not invalidate what was read
}

// Write implements storage.Storage; done is called by the worker, or before Write returns if the write is
// rejected.
func (s *Storage) Write(ctx context.Context, at storage.Target, _ uint64, batch []storage.Modify, done func(error)) {
	if err := s.enqueue(ctx, at, write{batch: batch, done: done}); err != nil {
		done(err)
	}
}

func (s *Storage) enqueue(ctx context.Context, at storage.Target, w write) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.check(ctx, at); err != nil {
		return err
	}
	select {
	case s.queue <- w:
		return nil
	default:
		return &region.ServerIsBusyError{Reason: fmt.Sprintf("%d writes are waiting", s.opts.QueueLength)}
	}
}

// check returns an error if a request cannot be served at all. The caller holds mu.
func (s *Storage) check(ctx context.Context, at storage.Target) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if s.stopped {
		return &region.StoppedError{StoreID: s.region.Peers[0].StoreId}
	}
	if at.RegionID != 0 && at.RegionID != RegionID {
		return &region.NotFoundError{RegionID: at.RegionID}
	}
	return nil
}

// snapshot is an engine's snapshot with its region.
type snapshot struct {
	engine.Snapshot
	region *metapb.Region
}

// NewestChanges implements newest.Snapshot.
func (s *snapshot) NewestChanges() newest.View { return newest.Of(s.Snapshot) }

// Region implements storage.Snapshot.
func (s *snapshot) Region() *metapb.Region { return s.region }

// Term implements storage.Snapshot.
func (s *snapshot) Term() uint64 { return term }
