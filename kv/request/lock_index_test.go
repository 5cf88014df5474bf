package request

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

// onKey is a command that reads the lock of a key, or takes it.
type onKey struct {
	key   string
	locks bool
	// found is set if it reads a lock.
	found *bool
}

func (c onKey) Needs() (Needs, error) {
	if c.locks {
		return Needs{Snapshot: true, Latches: [][]byte{b(c.key)}, Version: 10}, nil
	}
	return Needs{Snapshot: true, Uses: OneKey(b(c.key)), Isolated: true, Version: 100}, nil
}

func (c onKey) Execute(_ context.Context, snap storage.Snapshot, _ time.Time) (Result, error) {
	encoded := keys.EncodeBytes(nil, b(c.key))
	if c.locks {
		return Result{Writes: []storage.Modify{{Op: storage.Put, CF: engine.Lock, Key: encoded, Value: b("lock")}}}, nil
	}
	l, err := snap.Get(engine.Lock, encoded)
	*c.found = l != nil
	return Result{}, err
}

func (onKey) Fail(Failure) Response { return says("") }

// indexed is a store whose commands read and take locks.
type indexed struct {
	*testing.T
	x  *Executor
	db *memdb.DB
}

func newIndexed(t *testing.T) *indexed { return &indexed{t, NewExecutor(64, 8), memdb.New()} }

func (s *indexed) start(c onKey) *Task {
	t := &Task{plan: plan{command: c}}
	t.needs, _ = c.Needs()
	require.Equal(s, Read, s.x.Start(t))
	return t
}

// begin takes the lock of a key, up to the write.
func (s *indexed) begin(key string) *Task {
	t := s.start(onKey{key: key, locks: true})
	t.Execute(s.Context(), snapshot{s.db.NewSnapshot()}, nil, time.Time{})
	require.Equal(s, Write, s.x.Executed(t))
	return t
}

func (s *indexed) end(t *Task) {
	batch := s.db.NewBatch()
	for _, m := range t.Result.Writes {
		batch.Put(m.CF, m.Key, m.Value)
	}
	require.NoError(s, batch.Commit(false))
	require.Equal(s, Answer, s.x.Written(t, nil))
}

// read reads the lock of a key, and reports whether it had to search for it.
func (s *indexed) read(key string) (searched, found bool) {
	t := s.start(onKey{key: key, found: &found})
	searched = t.recalled.unlocked == nil
	t.Execute(s.Context(), snapshot{s.db.NewSnapshot()}, nil, time.Time{})
	require.Equal(s, Answer, s.x.Executed(t))
	return searched, found
}

// With too many locks, the index is turned off for some time. It is used again when the tasks whose locks it
// does not know have ended, even if there are always other writers.
func TestTooManyLocks(t *testing.T) {
	s := newIndexed(t)
	index := &s.x.memory.lockIndex
	s.read("c")
	index.size = maxNoted
	s.end(s.begin("c"))
	require.Nil(t, index.noted)
	index.commandsUntilRestart = 3
	unknown := s.begin("d")
	searched, _ := s.read("a")
	require.True(t, searched)
	require.Nil(t, index.noted)
	later := s.begin("b")
	require.NotNil(t, index.noted)
	s.end(unknown)
	s.read("a")
	searched, found := s.read("d")
	require.True(t, searched && found)
	searched, _ = s.read("a")
	require.False(t, searched)
	require.Equal(t, 4, index.size, "three keys of one region")
	s.end(later)
}

// T16: a search for all locks that began before the index was turned off lacks the locks of that time.
func TestSearchFromBeforeARestIsNotUsed(t *testing.T) {
	s := newIndexed(t)
	index, found := &s.x.memory.lockIndex, false
	search := s.start(onKey{key: "c", found: &found})
	require.True(t, search.FindsLocks())
	search.Execute(t.Context(), snapshot{s.db.NewSnapshot()}, nil, time.Time{})

	index.turnOff()
	s.end(s.begin("c"))
	index.commandsUntilRestart = 1
	failed := s.start(onKey{key: "a", found: &found})
	s.x.GiveUp(failed, context.Canceled)
	require.NotNil(t, index.noted)
	require.Equal(t, Answer, s.x.Executed(search))
	_, found = s.read("c")
	require.True(t, found)
}

// Requests that name regions which are not on this store cannot make the index grow.
func TestManyRegionsAreNotNoted(t *testing.T) {
	s := newIndexed(t)
	index := &s.x.memory.lockIndex
	index.size = maxNoted - 2
	for id := range uint64(4) {
		task := &Task{plan: plan{command: onKey{key: "c"}}, Target: storage.Target{RegionID: 100 + id}}
		task.needs, _ = task.command.Needs()
		s.x.Start(task)
		require.LessOrEqual(t, index.size, maxNoted)
	}
	require.Nil(t, index.noted)
}

// T16: a region has a list only while the index has all its locks, and few of them.
func TestWhichRegionsHaveALockList(t *testing.T) {
	s := newIndexed(t)
	lists := func() map[uint64]storage.LockList { return s.x.LockLists([]uint64{0, 99}) }
	require.Empty(t, lists())
	failed := s.start(onKey{key: "a"})
	s.x.GiveUp(failed, context.Canceled)
	s.end(s.begin("c"))
	require.Empty(t, lists(), "the locks of earlier leaders are unknown")

	for range searchEvery {
		s.read("a")
	}
	proposed := s.begin("b")
	shown := proposed.read.shown
	locked := [][]byte{keys.EncodeBytes(nil, b("b")), keys.EncodeBytes(nil, b("c"))}
	want := storage.LockList{Term: shown.term, Version: shown.version, Keys: locked}
	require.Equal(t, map[uint64]storage.LockList{0: want}, lists())
	s.end(proposed)

	for i := range maxListed - 1 {
		s.end(s.begin(strconv.Itoa(i)))
	}
	require.Empty(t, lists(), "too many keys")
}
