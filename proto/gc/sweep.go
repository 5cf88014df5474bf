// Package gc (internal) ends old transactions, so that gc can delete old versions of keys.
//
// A Sweep visits the regions, and removes the locks of transactions that began below the txn safe point. It
// requests each transaction's outcome from the region of the transaction's primary key, and ends a
// transaction that is still open. Stores reject new locks below the safe point, so no such lock is left
// afterwards. The sweep skips the ranges for which a store has ruled out such locks (service.go).
//
// A sweep of expired locks visits one region, and ends only the transactions whose clients have stopped. A
// sweep for a reader does that too, and makes the other transactions commit after the reader's timestamp.
//
// Clients choose the timestamps in their requests, so transactions of different programs may have the same
// start. A sweep therefore identifies a transaction by its primary key too, and names the keys that it
// resolves: a request for a whole region would apply one transaction's outcome to the locks of the other.
//
// A Sweep performs no I/O: its caller sends each request to the region that contains the request's key.
package gc

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// pageLocks is the number of locks that are resolved at a time, unless a store refuses so many.
const pageLocks = 256

// transaction identifies a transaction. The primary key includes the prefix of its keyspace.
type transaction struct {
	primary string
	start   uint64
}

func transactionOf(l *kvrpcpb.LockInfo) transaction {
	return transaction{string(l.PrimaryLock), l.LockVersion}
}

// Request is a request for the region that contains Key, an encoded key.
type Request struct {
	Key  []byte
	Body any // a request of package kvrpcpb, without its context
}

// Response is a response of package kvrpcpb.
type Response interface{ GetRegionError() *errorpb.Error }

// Sweep removes the locks of old transactions.
type Sweep struct {
	point uint64
	// now is the time at which locks expire: math.MaxUint64 ends all transactions. until is the stored key at
	// which the sweep ends, or empty.
	now   uint64
	until []byte
	// reader is the timestamp of the reader for which the sweep is made, or 0.
	reader uint64
	// only is set if the sweep is for the one transaction that began directly below point.
	only bool
	// resolved are the ranges of stored keys that the sweep will skip, in the order of their starts.
	resolved []keyrange.Range
	// from is the user's key at which the current page begins.
	from  []byte
	locks []*kvrpcpb.LockInfo
	// then begins the next page, or ends the sweep.
	then func()
	// ended contains the commit timestamp of each transaction whose outcome is known; 0 after a rollback.
	ended map[transaction]uint64
	// rolledBack contains the start timestamps of the transactions whose pessimistic locks were removed.
	rolledBack map[uint64]bool
	// alive contains the transactions whose locks stay, and whether each may commit at or below reader.
	alive map[transaction]bool
	// undecided is the result of Undecided.
	undecided [][]byte
	// done is the result of Done.
	done int

	next *Request
	take func(resp Response, end []byte) error
}

func newSweep(point, now uint64) *Sweep {
	return &Sweep{
		point: point, now: now,
		ended: make(map[transaction]uint64), rolledBack: make(map[uint64]bool), alive: make(map[transaction]bool),
	}
}

// NewSweep returns a sweep for the transactions that began before a timestamp. None began before 0.
func NewSweep(point uint64) *Sweep {
	s := newSweep(point, math.MaxUint64)
	if point > 0 {
		s.scan(nil, pageLocks)
	}
	return s
}

// NewSweepExcept is NewSweep for the keys outside of resolved ranges, which may overlap and be in any order.
func NewSweepExcept(point uint64, resolved []keyrange.Range) (*Sweep, error) {
	s := newSweep(point, math.MaxUint64)
	if point == 0 {
		return s, nil
	}
	s.resolved = sortedByStart(resolved)
	if err := s.continueAt(nil); err != nil {
		return nil, err
	}
	s.then()
	return s, nil
}

// NewExpirySweep returns a sweep for the transactions with expired locks in [start, end), a range of stored
// keys. now is a timestamp of the present time. As any client would, the sweep leaves transactions that are
// alive, and pessimistic locks, which hold no data.
func NewExpirySweep(now uint64, start, end []byte) (*Sweep, error) {
	s := newSweep(now, now)
	s.until = end
	var from []byte
	if len(start) > 0 {
		var err error
		if from, err = memcomparable.DecodeKey(start); err != nil {
			return nil, errors.Annotate(err, "the beginning of a sweep")
		}
	}
	s.scan(from, pageLocks)
	return s, nil
}

// NewReaderSweep returns a sweep after which the commit records of [start, end), a range of users' keys, are
// complete up to the timestamp at, except in the range that Undecided returns. now is a timestamp of the
// present time.
func NewReaderSweep(at, now uint64, start, end []byte) *Sweep {
	s := newSweep(at+1, now)
	s.reader = at
	return s.within(start, end)
}

// NewTransactionSweep returns a sweep for the locks in [start, end), a range of users' keys, of the
// transaction that began at began. It resolves them if the transaction has ended or expired. now is a
// timestamp of the present time.
func NewTransactionSweep(began, now uint64, start, end []byte) *Sweep {
	s := newSweep(began+1, now)
	s.only = true
	return s.within(start, end)
}

// within begins a sweep of a range of users' keys.
func (s *Sweep) within(start, end []byte) *Sweep {
	if len(end) > 0 {
		s.until = memcomparable.Encode(nil, end)
	}
	s.scan(start, pageLocks)
	return s
}

// Undecided returns a range of users' keys with all locks whose transactions may still commit at or below the
// reader's timestamp. It returns false if there are none.
func (s *Sweep) Undecided() (start, end []byte, ok bool) {
	if len(s.undecided) == 0 {
		return nil, nil, false
	}
	return s.undecided[0], append(bytes.Clone(s.undecided[1]), 0), true
}

// expires reports whether the sweep ends only transactions with expired locks.
func (s *Sweep) expires() bool { return s.now < math.MaxUint64 }

// expired reports whether a lock with this start and lifetime has expired.
func (s *Sweep) expired(start, ttl uint64) bool {
	return uint64(timestamp.Physical(start))+ttl < uint64(timestamp.Physical(s.now))
}

// Next returns the request to send; nil at the end.
func (s *Sweep) Next() *Request { return s.next }

// Ended returns the number of transactions whose locks were found.
func (s *Sweep) Ended() int {
	onlyPessimistic := maps.Clone(s.rolledBack)
	for t := range s.ended { // order-free: only deletions
		delete(onlyPessimistic, t.start)
	}
	return len(s.ended) + len(onlyPessimistic)
}

// Alive returns the number of transactions whose locks were left because they are alive.
func (s *Sweep) Alive() int { return len(s.alive) }

// Done returns a number that increases when a page is finished, when a transaction has ended, and when
// pessimistic locks are removed. A page that begins again does not count.
func (s *Sweep) Done() int { return s.done }

// Answer processes the response to the request. end is the key at which the region that answered ends. An
// error is final.
func (s *Sweep) Answer(resp Response, end []byte) error { return s.take(resp, end) }

// Again begins the current page again, after a request that no region has answered: the region may have been
// split or merged since.
func (s *Sweep) Again() {
	if s.next != nil {
		s.scan(s.from, pageLocks)
	}
}

// ask sets the next request, for the region that contains a user's key.
func ask[R Response](s *Sweep, key []byte, body any, take func(resp R, end []byte) error) {
	s.next = &Request{memcomparable.Encode(nil, key), body}
	s.take = func(resp Response, end []byte) error {
		r, ok := resp.(R)
		if !ok {
			return errors.Errorf("the answer to a %T is a %T", body, resp)
		}
		return take(r, end)
	}
}

// scan requests the locks of a page. A lock may list megabytes of secondary keys, so a store may refuse a
// page as too large. Then scan requests fewer locks.
func (s *Sweep) scan(from []byte, limit uint32) {
	if !bytes.Equal(from, s.from) {
		s.done++
	}
	s.from = from
	req := &kvrpcpb.ScanLockRequest{MaxVersion: s.point - 1, StartKey: from, Limit: limit}
	ask(s, from, req, func(resp *kvrpcpb.ScanLockResponse, end []byte) error {
		if resp.Error != nil && limit > 1 {
			s.scan(from, limit/16)
			return nil
		}
		if resp.Error != nil {
			return refused(req, resp.Error)
		}
		s.locks = slices.DeleteFunc(slices.Clone(resp.Locks), s.beyond)
		switch n := len(s.locks); {
		case n >= int(limit):
			after := append(bytes.Clone(s.locks[n-1].Key), 0)
			s.then = func() { s.scan(after, limit) }
		case len(end) > 0 && (len(s.until) == 0 || bytes.Compare(end, s.until) < 0):
			if err := s.continueAt(end); err != nil {
				return err
			}
		default:
			s.then = s.finish
		}
		s.locks = slices.DeleteFunc(s.locks, s.ignores)
		if slices.ContainsFunc(s.locks, pessimistic) {
			s.rollBack()
		} else {
			s.judge()
		}
		return nil
	})
}

// continueAt makes the next page begin at a region's boundary, or after the resolved ranges that follow it.
func (s *Sweep) continueAt(boundary []byte) (err error) {
	for _, r := range s.resolved {
		if bytes.Compare(r.Start, boundary) > 0 {
			break
		}
		if len(r.End) == 0 {
			s.then = s.finish
			return nil
		}
		if r.Contains(boundary) {
			boundary = r.End
		}
	}
	var from []byte
	if len(boundary) > 0 {
		// DecodeKey fails if the boundary is between the versions of a key: a scan from this key would reach the
		// same region again.
		if from, err = memcomparable.DecodeKey(boundary); err != nil {
			return errors.Annotate(err, "a region's boundary")
		}
	}
	s.then = func() {
		s.dropResolved(boundary)
		s.scan(from, pageLocks)
	}
	return nil
}

// dropResolved forgets the resolved ranges that the sweep has passed.
func (s *Sweep) dropResolved(boundary []byte) {
	for len(s.resolved) > 0 && bytes.Compare(s.resolved[0].Start, boundary) <= 0 {
		s.resolved = s.resolved[1:]
	}
}

func (s *Sweep) finish() { s.next = nil }

// beyond reports whether a lock is after the end of the sweep.
func (s *Sweep) beyond(l *kvrpcpb.LockInfo) bool {
	return len(s.until) > 0 && bytes.Compare(memcomparable.Encode(nil, l.Key), s.until) >= 0
}

// ignores reports whether a lock stays whatever the state of its transaction is.
func (s *Sweep) ignores(l *kvrpcpb.LockInfo) bool {
	if s.only {
		return pessimistic(l) || l.LockVersion != s.point-1
	}
	if s.reader > 0 {
		return pessimistic(l) || l.LockType == kvrpcpb.Op_Lock || l.MinCommitTs > s.reader
	}
	return s.expires() && (pessimistic(l) || !s.expired(l.LockVersion, l.LockTtl))
}

// rollBack removes the page's pessimistic locks, with one request for each transaction. They hold no data, so
// they are removed whatever the outcome was: the primary key that such a lock names may be out of date. In
// the meantime a transaction may have written one of its keys, and the request does not remove the resulting
// lock. So the page begins again afterwards.
func (s *Sweep) rollBack() {
	i := slices.IndexFunc(s.locks, pessimistic)
	if i < 0 {
		s.Again()
		return
	}
	first := s.locks[i]
	req := &kvrpcpb.PessimisticRollbackRequest{StartVersion: first.LockVersion}
	s.locks = slices.DeleteFunc(s.locks, func(l *kvrpcpb.LockInfo) bool {
		if !pessimistic(l) || l.LockVersion != first.LockVersion {
			return false
		}
		req.Keys, req.ForUpdateTs = append(req.Keys, l.Key), max(req.ForUpdateTs, l.LockForUpdateTs)
		return true
	})
	ask(s, s.from, req, func(resp *kvrpcpb.PessimisticRollbackResponse, _ []byte) error {
		if len(resp.Errors) > 0 {
			return refused(req, resp.Errors[0])
		}
		s.rolledBack[req.StartVersion] = true
		s.done++
		s.rollBack()
		return nil
	})
}

// judge determines the outcomes of the page's transactions, and then resolves their locks.
func (s *Sweep) judge() {
	s.locks = slices.DeleteFunc(s.locks, func(l *kvrpcpb.LockInfo) bool {
		undecided, alive := s.alive[transactionOf(l)]
		if undecided {
			all := append(s.undecided, l.Key)
			s.undecided = [][]byte{slices.MinFunc(all, bytes.Compare), slices.MaxFunc(all, bytes.Compare)}
		}
		return alive
	})
	for _, l := range s.locks {
		if _, known := s.ended[transactionOf(l)]; !known {
			s.status(l, false)
			return
		}
	}
	s.resolve(pageLocks)
}

// status requests a transaction's outcome from the region of its primary key, which rolls the transaction
// back if it is open. With force, the transaction may be rolled back although its primary key has a lock of
// asynchronous commit.
func (s *Sweep) status(l *kvrpcpb.LockInfo, force bool) {
	req := &kvrpcpb.CheckTxnStatusRequest{
		PrimaryKey: l.PrimaryLock, LockTs: l.LockVersion, CurrentTs: s.now, CallerStartTs: s.reader,
		RollbackIfNotExist: !s.expires() || s.expired(l.LockVersion, l.LockTtl), ForceSyncCommit: force,
	}
	ask(s, l.PrimaryLock, req, func(resp *kvrpcpb.CheckTxnStatusResponse, _ []byte) error {
		switch {
		case resp.Error.GetTxnNotFound() != nil: // the prewrite of the primary key may still arrive
			s.leave(l, true)
		case resp.Error != nil:
			return stuck(l, resp.Error)
		case resp.LockTtl == 0:
			s.end(l, resp.CommitVersion)
		case s.expires() && !s.expired(l.LockVersion, resp.LockTtl):
			s.leave(l, resp.LockInfo.GetMinCommitTs() <= s.reader)
		case resp.LockInfo.GetUseAsyncCommit() && !force:
			s.secondaries(l, resp.LockInfo.Secondaries, resp.LockInfo.MinCommitTs)
		default:
			return stuck(l, fmt.Sprintf("its primary key keeps the lock %v", resp.LockInfo))
		}
		return nil
	})
}

// secondaries determines the outcome of a transaction with asynchronous commit. If all its keys are locked,
// it is committed at the greatest minimum commit timestamp of the locks. If a key has no lock, the answer for
// this key determines the outcome.
func (s *Sweep) secondaries(l *kvrpcpb.LockInfo, left [][]byte, commitTS uint64) {
	if len(left) == 0 {
		s.end(l, commitTS)
		return
	}
	req := &kvrpcpb.CheckSecondaryLocksRequest{Keys: left[:1], StartVersion: l.LockVersion}
	ask(s, left[0], req, func(resp *kvrpcpb.CheckSecondaryLocksResponse, _ []byte) error {
		switch {
		case resp.Error != nil:
			return stuck(l, resp.Error)
		case len(resp.Locks) == 0:
			s.end(l, resp.CommitTs)
		case !resp.Locks[0].UseAsyncCommit: // it fell back to two-phase commit, and the primary key decides
			s.status(l, true)
		default:
			s.secondaries(l, left[1:], max(commitTS, resp.Locks[0].MinCommitTs))
		}
		return nil
	})
}

// leave leaves the locks of a transaction that is alive.
func (s *Sweep) leave(l *kvrpcpb.LockInfo, undecided bool) {
	s.alive[transactionOf(l)] = undecided
	s.judge()
}

func (s *Sweep) end(l *kvrpcpb.LockInfo, commitTS uint64) {
	s.ended[transactionOf(l)] = commitTS
	s.done++
	s.judge()
}

// outcome returns the timestamp at which a lock is committed, or 0 for a rollback. A faulty client may have
// committed the primary key below the lock's minimum commit timestamp. Readers below that minimum have
// already ignored the lock, so it is committed there: otherwise it would stay, and stop gc for all keyspaces.
func (s *Sweep) outcome(l *kvrpcpb.LockInfo) uint64 {
	if commitTS := s.ended[transactionOf(l)]; commitTS > 0 {
		return max(commitTS, l.MinCommitTs)
	}
	return 0
}

// resolve removes the page's locks, at most limit with one request. After a refusal it sends fewer, because
// the write may be too large, or one of the locks faulty.
func (s *Sweep) resolve(limit int) {
	if len(s.locks) == 0 {
		s.then()
		return
	}
	first := s.locks[0]
	req := &kvrpcpb.ResolveLockRequest{StartVersion: first.LockVersion, CommitVersion: s.outcome(first)}
	rest := slices.DeleteFunc(slices.Clone(s.locks), func(l *kvrpcpb.LockInfo) bool {
		if len(req.Keys) == limit || l.LockVersion != req.StartVersion || s.outcome(l) != req.CommitVersion {
			return false
		}
		req.Keys = append(req.Keys, l.Key)
		return true
	})
	ask(s, first.Key, req, func(resp *kvrpcpb.ResolveLockResponse, _ []byte) error {
		switch {
		case resp.Error != nil && len(req.Keys) > 1:
			s.resolve(len(req.Keys) / 2)
		case resp.Error == nil, strings.Contains(resp.Error.Retryable, errtext.TxnLockNotFound):
			s.locks = rest
			s.resolve(limit)
		case req.CommitVersion == 0:
			s.unlock(first, func() { s.locks = rest; s.resolve(limit) })
		default:
			return stuck(first, resp.Error)
		}
		return nil
	})
}

// unlock removes a lock whose rollback was refused: a faulty client has committed the key, and locked it
// again.
func (s *Sweep) unlock(l *kvrpcpb.LockInfo, then func()) {
	ask(s, l.Key, Unlock(l.Key, l.LockVersion).Body, func(resp *kvrpcpb.CheckTxnStatusResponse, _ []byte) error {
		if resp.Error != nil && resp.Error.TxnNotFound == nil {
			return stuck(l, resp.Error)
		}
		then()
		return nil
	})
}

// Unlock returns the request that removes a transaction's lock from a user's key, whatever its outcome is. It
// treats the key as the primary key of a transaction whose time is over. The answer is TxnNotFound if the key
// has neither a lock nor a record of the transaction.
func Unlock(key []byte, start uint64) *Request {
	return &Request{memcomparable.Encode(nil, key), &kvrpcpb.CheckTxnStatusRequest{
		PrimaryKey: key, LockTs: start, CurrentTs: math.MaxUint64, ForceSyncCommit: true,
	}}
}

// stuck returns the error for a lock that cannot be resolved.
func stuck(l *kvrpcpb.LockInfo, why any) error {
	return errors.Errorf("the lock of transaction %d on %.200v cannot be resolved: %s; if this lasts, "+
		"`shoal ctl txn unlock` removes the lock",
		l.LockVersion, userdata.Key(l.Key), userdata.Cut(fmt.Sprint(why), 300))
}

func pessimistic(l *kvrpcpb.LockInfo) bool { return l.LockType == kvrpcpb.Op_PessimisticLock }

func refused(req fmt.Stringer, why *kvrpcpb.KeyError) error {
	return errors.Errorf("a store refuses %T: %v", req, why)
}
