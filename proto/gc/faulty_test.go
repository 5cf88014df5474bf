package gc_test

import (
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/gc"
)

// prewrite locks a key for a long time. change may be nil.
func (s *store) prewrite(key, primary string, start uint64, change func(*kvrpcpb.PrewriteRequest)) {
	req := &kvrpcpb.PrewriteRequest{
		Mutations:   []*kvrpcpb.Mutation{{Key: []byte(key), Value: []byte("v")}},
		PrimaryLock: []byte(primary), StartVersion: start, LockTtl: 1 << 20, MinCommitTs: start + 1,
	}
	if change != nil {
		change(req)
	}
	require.Empty(s.t, s.user(key, req).(*kvrpcpb.PrewriteResponse).Errors)
}

func (s *store) commit(key string, start, ts uint64) {
	req := &kvrpcpb.CommitRequest{Keys: [][]byte{[]byte(key)}, StartVersion: start, CommitVersion: ts}
	require.Nil(s.t, s.user(key, req).(*kvrpcpb.CommitResponse).Error)
}

func (s *store) finish(sweep *gc.Sweep) {
	for sweep.Next() != nil {
		to := s.at(sweep.Next().Key)
		require.NoError(s.t, sweep.Answer(s.do(to, sweep.Next().Body).(gc.Response), to.EndKey))
	}
}

// locked is the state of a key with a lock.
const locked = math.MaxUint64

// states returns for each key its newest commit timestamp, 0 without a commit, or locked.
func (s *store) states(all ...string) (states []uint64) {
	for _, key := range all {
		info := s.user(key, &kvrpcpb.MvccGetByKeyRequest{Key: []byte(key)}).(*kvrpcpb.MvccGetByKeyResponse).Info
		state := uint64(0)
		if info.Lock != nil {
			state = locked
		}
		for _, w := range info.Writes {
			if w.Type == kvrpcpb.Op_Put {
				state = max(state, w.CommitTs)
			}
		}
		states = append(states, state)
	}
	return states
}

// Transactions with the same start have their own outcomes, in one region as in two.
func TestSweepSeparatesTransactionsWithTheSameStart(t *testing.T) {
	for _, boundary := range []string{"c", "z"} {
		s := newStore(t)
		s.split(boundary)
		s.prewrite("a", "a", 10, nil)
		s.prewrite("b", "a", 10, nil)
		s.prewrite("c", "c", 10, nil)
		s.prewrite("d", "c", 10, nil)
		s.commit("c", 10, 20)
		sweep := gc.NewSweep(point)
		s.finish(sweep)
		require.Equal(t, []uint64{0, 0, 20, 20}, s.states("a", "b", "c", "d"))
		require.Equal(t, 2, sweep.Ended())
	}
}

// The locks of a client that breaks the protocol do not stop a sweep.
func TestSweepEndsFaultyLocks(t *testing.T) {
	s := newStore(t)
	s.prewrite("a", "a", 10, nil)
	s.prewrite("b", "a", 10, func(q *kvrpcpb.PrewriteRequest) { q.MinCommitTs = 30 })
	s.prewrite("c", "a", 10, nil)
	s.commit("a", 10, 20) // too early for b

	s.prewrite("e", "never", 40, nil)
	s.prewrite("f", "never", 40, nil)
	s.commit("e", 40, 50) // without its primary key, and then it is locked again
	again := keys.Lock{Kind: keys.KindDelete, Primary: []byte("never"), StartTS: 40}
	batch := s.db.NewBatch()
	batch.Put(engine.Lock, keys.EncodeBytes(nil, []byte("e")), again.AppendTo(nil))
	require.NoError(t, batch.Commit(false))
	s.x = newStore(t).x // a new leader does not know which keys have locks

	s.finish(gc.NewSweep(point))
	require.Equal(t, []uint64{20, 30, 20, 50, 0}, s.states("a", "b", "c", "e", "f"))
}

// If a store refuses to commit a lock, the error names the lock, and the command that removes it.
func TestSweepNamesALockThatStays(t *testing.T) {
	sweep := gc.NewSweep(point)
	lock := &kvrpcpb.LockInfo{Key: []byte("a"), PrimaryLock: []byte("b"), LockVersion: 5}
	require.NoError(t, sweep.Answer(&kvrpcpb.ScanLockResponse{Locks: []*kvrpcpb.LockInfo{lock}}, nil))
	require.NoError(t, sweep.Answer(&kvrpcpb.CheckTxnStatusResponse{CommitVersion: 7}, nil))
	err := sweep.Answer(&kvrpcpb.ResolveLockResponse{Error: &kvrpcpb.KeyError{Abort: "refused"}}, nil)
	require.ErrorContains(t, err, "the lock of transaction 5 on key 61 cannot be resolved")
	require.ErrorContains(t, err, "shoal ctl txn unlock")
}

// A sweep for a reader writes the records of commits, makes running transactions commit later, and reports
// those that may still commit below the reader's timestamp.
func TestReaderSweep(t *testing.T) {
	s := newStore(t)
	s.prewrite("a", "a", 10, nil) // runs
	s.prewrite("b", "b", 10, nil) // has the same start, and is committed
	s.prewrite("c", "b", 10, nil)
	s.commit("b", 10, 20)
	s.prewrite("d", "late", 11, nil) // its primary key is not locked yet
	s.prewrite("e", "late", 11, nil)
	s.prewrite("z", "b", 10, nil) // outside the range

	sweep := gc.NewReaderSweep(100, 101, nil, []byte("y"))
	s.finish(sweep)
	require.Equal(t, []uint64{locked, 20, locked, locked}, s.states("a", "c", "d", "z"))
	early := s.user("a", &kvrpcpb.CommitRequest{Keys: [][]byte{[]byte("a")}, StartVersion: 10, CommitVersion: 100})
	require.NotNil(t, early.(*kvrpcpb.CommitResponse).Error.GetCommitTsExpired())
	start, end, undecided := sweep.Undecided()
	require.True(t, undecided)
	require.Equal(t, []string{"d", "e\x00"}, []string{string(start), string(end)})

	s.prewrite("late", "late", 11, nil)
	sweep = gc.NewReaderSweep(100, 102, start, end)
	s.finish(sweep)
	_, _, undecided = sweep.Undecided()
	require.False(t, undecided)
}

// The error has only the beginning of a long refusal. A redacted log shows none of its keys, and the advice.
func TestSweepCutsARefusalWithinAKey(t *testing.T) {
	sweep := gc.NewSweep(point)
	lock := &kvrpcpb.LockInfo{Key: []byte("a"), PrimaryLock: []byte(strings.Repeat("secret", 100)), LockVersion: 5}
	require.NoError(t, sweep.Answer(&kvrpcpb.ScanLockResponse{Locks: []*kvrpcpb.LockInfo{lock}}, nil))
	require.NoError(t, sweep.Answer(&kvrpcpb.CheckTxnStatusResponse{CommitVersion: 7}, nil))
	err := sweep.Answer(&kvrpcpb.ResolveLockResponse{Error: &kvrpcpb.KeyError{Locked: lock}}, nil)
	logged := string(userdata.Hide([]byte(strconv.Quote(err.Error()))))
	require.NotContains(t, logged, "secret")
	require.Contains(t, logged, "shoal ctl txn unlock")
}
