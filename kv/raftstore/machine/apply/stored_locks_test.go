package apply

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// lockBench applies writes of locks to region 1, and is the shell of the searches.
type lockBench struct {
	t  *testing.T
	m  *Machine
	db *memdb.DB
	// searches wait for their snapshots, and results for their delivery.
	searches []*FindLocks
	results  []*FoundLocks
}

func newLockBench(t *testing.T) *lockBench {
	return &lockBench{t: t, m: applying(twoRegions()), db: memdb.New()}
}

// do applies work in one batch, and returns the keys of locks that the engine has received.
func (b *lockBench) do(w Work) (written []string) {
	batch := &recordingBatch{Batch: b.db.NewBatch()}
	round, rest := b.m.Handle([]Work{w}, batch)
	require.Empty(b.t, rest)
	require.NoError(b.t, batch.Commit(false))
	if round.FindLocks != nil {
		b.searches = append(b.searches, round.FindLocks)
	}
	for _, key := range batch.keys {
		if engine.CF(key[0]) == engine.Lock {
			written = append(written, string(key[1:]))
		}
	}
	return written
}

func (b *lockBench) entry(kind entry.Kind, body []byte) []string {
	a := b.m.appliers[1]
	part := entry.Part{Kind: kind, Epoch: entry.EpochOf(a.region.RegionEpoch), Body: body}
	e := eraftpb.Entry{Index: a.applied.Index + 1, Term: 6, Data: entry.Encode(part)}
	return b.do(Work{RegionID: 1, PeerID: a.peerID, Entries: []eraftpb.Entry{e}, Tables: Present})
}

// write applies an entry in which "+a" locks the key a, and "-a" unlocks it.
func (b *lockBench) write(ops ...string) []string {
	var body []byte
	for _, op := range ops {
		kind := map[byte]entry.Op{'+': entry.Put, '-': entry.Delete}[op[0]]
		body = entry.AppendOp(body, kind, engine.Lock, []byte(op[1:]), nil)
	}
	return b.entry(entry.Write, body)
}

// store gives the engine a lock that the machine does not see.
func (b *lockBench) store(key string) {
	batch := b.db.NewBatch()
	batch.Put(engine.Lock, []byte(key), nil)
	require.NoError(b.t, batch.Commit(false))
}

func (b *lockBench) install(lock string) {
	a := b.m.appliers[1]
	at := logstore.EntryID{Index: a.applied.Index + 1, Term: 6}
	b.do(Work{RegionID: 1, PeerID: a.peerID, Install: &Installation{Region: a.region, At: at}})
	b.store(lock)
}

func (b *lockBench) ingest(lock string) {
	b.entry(entry.Ingest, entry.EncodeIngest([]entry.Table{{Name: "1-1-1-00-default-0"}}))
	b.store(lock)
}

func (b *lockBench) locks() (keys []string) {
	for _, pair := range content(b.t, b.db) {
		keys = append(keys, strings.TrimSuffix(strings.TrimPrefix(pair, engine.Lock.String()), "="))
	}
	return keys
}

// search runs the waiting searches, and deliver gives their results to the machine.
func (b *lockBench) search(succeeds bool) {
	for _, t := range b.searches {
		found := &FoundLocks{Task: t}
		found.Whole = succeeds && !slices.ContainsFunc(b.locks(), func(key string) bool { return !found.Add([]byte(key)) })
		b.results = append(b.results, found)
	}
	b.searches = nil
}

func (b *lockBench) deliver() {
	for _, found := range b.results {
		b.do(Work{Locks: found})
	}
	b.results = nil
}

func TestOnlyStoredLocksAreDeleted(t *testing.T) {
	b := newLockBench(t)
	b.store("a")
	require.Equal(t, []string{"b"}, b.write("+b", "-b"), "the locks are unknown")
	b.search(true)
	require.Equal(t, []string{"b", "c"}, b.write("+b", "-b", "+c"), "the result has not arrived")
	b.deliver()
	require.Equal(t, []string{"d"}, b.write("+b", "-b", "+d"))
	require.Equal(t, []string{"a", "c", "d"}, b.write("+a", "-a", "+c", "-c", "-d", "-e"))
	require.Empty(t, b.write("+a", "-a", "+c", "-c", "+d", "-d"))
	require.Empty(t, b.locks())
	require.Zero(t, b.m.sorted.locks.size)
}

// S30: the engine has the locks that it would have with all deletions, whatever happens during a search.
func TestOmittedDeletionsLeaveNoLock(t *testing.T) {
	omitting := 0
	for seed := range uint64(200) {
		b, rng, want := newLockBench(t), rand.New(rand.NewPCG(seed, 0)), make(map[string]bool)
		key := func() string { return string(rune('a' + rng.IntN(5))) }
		for range 100 {
			switch what, k := rng.IntN(20), key(); what {
			case 0:
				b.install(k)
				want[k] = true
			case 1:
				b.ingest(k)
				want[k] = true
			case 2, 3, 4, 5:
				b.search(what > 2)
			case 6, 7, 8:
				b.deliver()
			default:
				other := key()
				b.write("+"+k, "+"+other, "-"+other)
				want[k], want[other] = true, false
			}
			got := b.locks()
			for k, locked := range want {
				require.Equal(t, locked, slices.Contains(got, k), "seed %d, key %s", seed, k)
			}
			if b.m.sorted.locks.complete {
				omitting++
			}
		}
	}
	require.Greater(t, omitting, 1000)
}

func TestALargeTransactionIsNotKeptInMemory(t *testing.T) {
	l := storedLocks{keys: make(map[string]struct{}), complete: true}
	for i := 0; l.complete; i++ {
		require.LessOrEqual(t, l.size, maxStoredLocks)
		l.add(fmt.Sprintf("%01000d", i))
	}
	require.Nil(t, l.keys)
	require.True(t, l.remove([]byte("any")))
}

func TestSearchesForLocksBecomeRare(t *testing.T) {
	var l storedLocks
	searches := 0
	for range 3 * maxPatience {
		var round Effects
		l.remove([]byte("a"))
		if l.endBatch(&round); round.FindLocks != nil {
			searches++
			l.endBatch(&Effects{Install: new(Installation)})
		}
	}
	require.Equal(t, 12, searches)
}

func TestASearchThatHasServedLongIsRepeatedAtOnce(t *testing.T) {
	for served, wantsSearch := range map[int]bool{maxPatience: false, maxPatience + 1: true} {
		l := storedLocks{patience: maxPatience}
		unlock := func(n int) (round Effects) {
			for range n {
				l.remove([]byte("a"))
			}
			l.endBatch(&round)
			return round
		}
		l.take(&FoundLocks{Task: unlock(maxPatience + 1).FindLocks, Whole: true})
		unlock(served)
		l.endBatch(&Effects{Install: new(Installation)})
		require.Equal(t, wantsSearch, unlock(1).FindLocks != nil, "after %d deletions", served)
	}
}
