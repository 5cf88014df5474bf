package txn

import (
	"bytes"
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/internal/newest"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/proto/region"
)

// scanning is one execution of a kvScan. It reads from the engine's cache of newest changes as long as that
// has the next keys (scanning_cache.go), and the rest from the snapshot.
type scanning struct {
	ctx  context.Context
	snap storage.Snapshot
	req  *kvrpcpb.ScanRequest
	view
	answer scanAnswer
	// omits is set if the scan skips the keys of keyspaces, and versions if its rows have commit timestamps.
	omits, versions bool

	// rest is the part of the range that the scan has not passed yet, unless ended is set.
	rest  keyrange.Range
	ended bool
	// mayBeLocked has the keys in rest that may have a lock, in ascending order. If the leader does not know
	// them, searchesLocks is set instead.
	mayBeLocked   [][]byte
	searchesLocks bool
	// visited counts the keys, also the deleted ones, and found the rows.
	visited int
	found   uint32
	// user is the memory of the present user's key.
	user []byte
}

func (c kvScan) begin(ctx context.Context, snap storage.Snapshot) *scanning {
	return &scanning{
		ctx: ctx, snap: snap, req: c.req, answer: c.newAnswer(),
		view:     view{region: snap.Region(), readAt: c.at, context: c.req.Context, closed: request.Closed(snap)},
		omits:    omitsKeyspaces(c.Rules, c.req.Context),
		versions: c.req.Context.GetTxnSource()&atomicpb.WithVersions != 0,
	}
}

// run adds the rows of a range to the answer.
func (s *scanning) run(r keyrange.Range) (refused *kvrpcpb.KeyError, err error) {
	s.rest = r
	s.findLocks()
	cache := s.cache()
	refused, err = s.readCache(&cache)
	if refused != nil || err != nil {
		return refused, err
	}
	if s.ended || s.answer.full {
		cache.Hit()
		return nil, nil
	}
	refused, err = s.readSnapshot()
	if refused == nil && err == nil {
		s.reportMiss(&cache)
	}
	return refused, err
}

// findLocks decides where the scan looks for locks.
func (s *scanning) findLocks() {
	if !s.seesLocks() || s.req.SampleStep > 0 {
		return
	}
	noted, known := request.MayBeLocked(s.snap)
	// A request's range may exceed the region, and a write that a split has rejected leaves its keys noted.
	s.mayBeLocked = slices.DeleteFunc(noted, func(key []byte) bool { return !region.Contains(s.region, key) })
	s.searchesLocks = !known
}

// readSnapshot reads the rest of the range from the snapshot.
func (s *scanning) readSnapshot() (*kvrpcpb.KeyError, error) {
	opts := engine.IterOptions{Lower: s.rest.Start, Upper: s.rest.End}
	scanner, err := mvcc.NewScanner(s.snap, opts, s.req.Reverse, s.searchesLocks)
	if err != nil {
		return nil, err
	}
	scanner.OnlyLocksOn(s.mayBeLocked)
	s.Reader = &scanner.Reader
	return splitError(s.readEach(scanner), scanner.Close())
}

func (s *scanning) readEach(scanner *mvcc.Scanner) error {
	for !s.answer.full {
		if err := s.step(); err != nil {
			return err
		}
		key, l, err := scanner.Next()
		if err != nil || key == nil {
			return err
		}
		if err := s.readKey(key, l); err != nil {
			return err
		}
	}
	return nil
}

// step counts a key, and returns an error if the scan must end.
func (s *scanning) step() error {
	s.visited++
	if s.visited%request.DeadlineStride != 0 {
		return nil
	}
	return request.Checkpoint(s.ctx)
}

func (s *scanning) skips(key []byte) bool {
	if !s.omits {
		return false
	}
	_, inKeyspace := keyspace.ModeOf(key)
	return inKeyspace
}

// readKey adds the row of a key in the snapshot, if it has one, or its lock. l may be nil.
func (s *scanning) readKey(key []byte, l *keys.Lock) (err error) {
	if s.skips(key) {
		return nil
	}
	if s.user, err = memcomparable.AppendKey(s.user[:0], key); err != nil {
		return err
	}
	user := s.user
	if l != nil {
		user = bytes.Clone(user) // the error of a locked key keeps it
	}
	done, value, err := s.pass(user, key, l)
	switch {
	case err != nil:
		return s.answer.addLock(err)
	case done && value == nil:
		return nil
	case done:
		return s.answer.add(user, value, 0, true)
	}
	rec, err := s.Change(key, s.version)
	if err != nil || rec == nil {
		return err
	}
	return s.addChange(&newest.Change{
		Key: key, User: user, Value: rec.Write.Value, StartTS: rec.StartTS, CommitTS: rec.CommitTS,
		Deleted: rec.Kind == keys.KindDelete,
	})
}

// addChange adds the row that a change has left, if there is one.
func (s *scanning) addChange(c *newest.Change) (err error) {
	if c.Deleted {
		return nil
	}
	s.found++
	if s.req.SampleStep > 0 && (s.found-1)%s.req.SampleStep != 0 {
		return nil
	}
	value, commitTS := c.Value, uint64(0)
	if s.versions {
		commitTS = c.CommitTS
	}
	if s.req.KeyOnly {
		value = []byte{}
	}
	apart := value == nil
	if apart {
		if value, err = s.Value(c.Key, c.StartTS, nil); err != nil {
			return err
		}
	}
	return s.answer.add(c.User, value, commitTS, apart)
}
