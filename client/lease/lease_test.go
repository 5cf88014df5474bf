package lease

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

const ttl = 6 * time.Second

// soon is how long after its deadline a key may remain.
const soon = 600 * time.Millisecond

// swept returns a world whose sweepers have been running for longer than a grace period.
func swept(t *testing.T) (*world, []*process) {
	w := newWorld(t, 1)
	w.marked = true
	sweepers := w.sweep()
	w.pass(2 * maxGrace)
	return w, sweepers
}

func leased(id ID, keys ...string) (puts []Put) {
	for _, key := range keys {
		puts = append(puts, Put{Key: []byte(key), Value: []byte("v"), Lease: id})
	}
	return puts
}

func expiring(key string, ttl time.Duration) Put {
	return Put{Key: []byte(key), Value: []byte("v"), TTL: ttl}
}

func (w *world) grant(id ID, ttl time.Duration, keys ...string) {
	_, err := w.begin().Grant(w.t.Context(), id, ttl)
	require.NoError(w.t, err)
	require.NoError(w.t, w.put(w.begin(), leased(id, keys...)...))
}

// requireExpiry requires that a key is deleted about this much later.
func (w *world) requireExpiry(key string, after time.Duration) {
	w.t.Helper()
	w.pass(after - StepEvery)
	require.True(w.t, w.has(key), "%s has expired early", key)
	w.pass(StepEvery + soon)
	require.False(w.t, w.has(key), "%s has not expired", key)
}

func numbered(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint("k", i))
	}
	return keys
}

func TestAllKeysOfALeaseDisappearAtomically(t *testing.T) {
	w, _ := swept(t)
	w.grant(1, ttl, numbered(MaxKeys)...)
	w.requireExpiry("k0", ttl)
	for _, key := range numbered(MaxKeys) {
		require.Equal(t, w.versions["k0"][1].Version, w.versions[key][1].Version)
	}
	require.Empty(t, w.present(""))
}

func TestOnlyBoundKeysCountForTheLimit(t *testing.T) {
	w, _ := swept(t)
	w.grant(1, ttl, numbered(MaxKeys)...)
	require.Equal(t, ErrTooManyKeys, w.put(w.begin(), leased(1, "more")...))
	require.NoError(t, w.put(w.begin(), leased(1, "k0")...))
	w.write(Row{Key: []byte("k1")}, Row{Key: []byte("k2")})
	require.NoError(t, w.put(w.begin(), leased(1, "more", "k2")...))
	require.Equal(t, ErrTooManyKeys, w.put(w.begin(), leased(1, "k1")...))
	w.pass(ttl + soon)
	require.Empty(t, w.present(""))

	w.mark.Leases = MaxLeases
	_, err := w.begin().Grant(t.Context(), 2, ttl)
	require.Equal(t, ErrTooManyLeases, err)
}

func TestAPlainPutOfTheSameValueMakesAKeyPermanent(t *testing.T) {
	w, _ := swept(t)
	w.grant(1, ttl, "stays", "goes")
	w.write(Row{Key: []byte("stays"), Value: []byte("v")})
	_, keys, err := w.begin().Show(t.Context(), 1)
	require.NoError(t, err)
	w.requireExpiry("goes", ttl)
	require.True(t, w.has("stays"), "the permanent key was deleted")
	require.Equal(t, [][]byte{[]byte("goes")}, keys)
}

func TestSkippedTimestampsShortenNoTTL(t *testing.T) {
	w, _ := swept(t)
	require.NoError(t, w.put(w.begin(), expiring("k", MinTTL)))
	w.ts += timestamp.Span(3 * time.Second)
	w.requireExpiry("k", MinTTL)
}

func TestARecoveryOfTheSchedulersShortensNoTTL(t *testing.T) {
	const skipped, ttl = time.Minute, 30 * time.Second
	w, _ := swept(t)
	require.NoError(t, w.put(w.begin(), expiring("k", ttl)))
	w.ts += timestamp.Span(skipped)
	w.mark.CaughtUp = w.ts + timestamp.Span(skipped)
	require.NoError(t, w.begin().DeleteExpired(t.Context(), []Row{w.at("k", w.ts)}), "a transaction that checks the key")
	w.requireExpiry("k", ttl)
}

func TestAnOutageOfWritesThatEndsJustBeforeTheDeadline(t *testing.T) {
	for _, ttl := range []time.Duration{ttl, 10 * time.Minute} {
		w, _ := swept(t)
		w.grant(1, ttl, "k")
		w.fails = func(key string, write bool) bool { return write && key == string(RowKey(1)) }
		w.pass(ttl - StepEvery)
		w.fails = nothingFails
		w.requireExpiry("k", min(ttl, time.Minute))
	}
}

func TestChangesOfLeaderKeepNoLeaseAlive(t *testing.T) {
	w, sweepers := swept(t)
	w.grant(1, ttl, "k")
	for end := w.now + (maxGraces+1)*ttl; w.now < end; w.pass(time.Second) {
		w.kill(sweepers...)
		sweepers = w.sweep()
	}
	require.False(t, w.has("k"))
}

func TestAnUnavailableKeyDelaysNoOtherLease(t *testing.T) {
	w, _ := swept(t)
	w.grant(1, ttl, "down")
	w.grant(2, ttl, "up")
	w.fails = func(key string, _ bool) bool { return key == "down" }
	w.pass(ttl + 2*soon)
	require.False(t, w.has("up"))
	w.pass(2 * rewindBy)
	s := NewSweeper(w, Ended, w.wall)
	_, err := s.Step(t.Context())
	require.Error(t, err)
	p, err := s.Step(t.Context())
	require.NoError(t, err)
	require.Greater(t, p.Overdue, 2*rewindBy)
	w.fails = nothingFails
	w.pass(rewindEvery + soon)
	require.Empty(t, w.present(""))
}

func TestAnEntryThatIsCommittedBehindTheCursor(t *testing.T) {
	for delay, found := range map[time.Duration]time.Duration{time.Minute: rewindEvery, 4 * time.Minute: restartEvery} {
		w, _ := swept(t)
		slow := w.begin()
		w.pass(delay)
		require.NoError(t, w.put(slow, expiring("k", MinTTL)))
		w.pass(found + soon)
		require.Empty(t, w.present(""))
	}
}

func TestAHolderCannotKeepItsLockByWriting(t *testing.T) {
	w, _ := swept(t)
	w.grant(1, ttl, "lock")
	w.spawn(func() {
		for {
			start := w.begin().start
			w.travel() // it reads the lock's version
			_ = w.commit(start, nil, "lock")
		}
	})
	w.spawn(func() {
		for {
			_ = w.put(w.begin(), leased(1, "status")...)
		}
	})
	w.requireExpiry("lock", ttl)
}

func TestAnExpiryWinsAgainstFencedWrites(t *testing.T) {
	for name, lock := range map[string]Put{"lease": leased(1, "lock")[0], "ttl": expiring("lock", ttl)} {
		w, _ := swept(t)
		w.grant(1, ttl, numbered(900)...)
		require.NoError(t, w.put(w.begin(), lock))
		w.perRow = 20 * time.Millisecond // each deletion takes longer than a fenced write
		if lock.Lease != 0 {
			w.perRow = 100 * time.Microsecond
		}
		w.spawn(func() {
			for w.has("lock") {
				txn := w.begin()
				_ = w.fencedWrite(txn, w.at("lock", txn.start))
			}
		})
		w.pass(ttl - StepEvery)
		require.True(t, w.has("lock"), name)
		w.pass(maxAhead + 2*soon)
		require.False(t, w.has("lock"), name)
	}
}

func TestLockedKeysDelayNoOtherLease(t *testing.T) {
	const locked = 3 * maxBlocked
	w, _ := swept(t)
	w.held = make(map[string]bool)
	for i, key := range numbered(locked) {
		w.grant(ID(i+1), ttl, key)
		w.held[key] = true
	}
	w.pass(2 * ttl)
	for id := ID(100); id < 105; id++ {
		w.grant(id, MinTTL, "other")
		w.requireExpiry("other", MinTTL)
	}
	w.held = nil
	w.pass(commitTimeout + 2*soon)
	require.Empty(t, w.present(""))
}

func TestTheRowsOfAKeyGoSoonAfterIt(t *testing.T) {
	w, _ := swept(t)
	w.grant(1, time.Hour, "leased")
	require.NoError(t, w.put(w.begin(), expiring("stays", time.Hour)))
	rows := len(w.present(prefix))
	require.NoError(t, w.put(w.begin(), leased(1, "released")...))
	keys := numbered(2 * maxBatch)
	for _, key := range keys {
		require.NoError(t, w.put(w.begin(), expiring(key, time.Hour)))
	}
	w.write(Row{Key: []byte("released")}, Row{Key: []byte(keys[0]), Value: []byte("v")})
	for _, key := range keys[1:] {
		w.write(Row{Key: []byte(key)})
	}
	w.pass(orphanPause + soon)
	require.Equal(t, rows, len(w.present(prefix)))
	require.True(t, w.has("leased") && w.has("stays") && w.has(keys[0]))
}

func TestARestoredLeaseGetsItsWholeTTL(t *testing.T) {
	const long = 3 * maxGrace
	w, _ := swept(t)
	w.grant(1, long, "lock")
	backup, moment := w.present(""), w.allocate()
	w.pass(long / 2)
	w.restore(backup, moment, 1)
	w.requireExpiry("lock", long)
}

func TestRestoredLeasesEndAndTTLsKeepTheirDeadlines(t *testing.T) {
	for _, rowsAtOnce := range []int{1, 1000} {
		w, _ := swept(t)
		w.grant(1, ttl, "leased", "changed before", "written after")
		require.NoError(t, w.put(w.begin(), expiring("session", time.Minute)))
		deadline := w.now + time.Minute
		w.write(Row{Key: []byte("changed before"), Value: []byte("other")})
		w.restore(w.present(""), w.allocate(), rowsAtOnce)
		w.write(Row{Key: []byte("written after"), Value: []byte("v")})
		_, err := w.begin().Renew(t.Context(), 1)
		require.Equal(t, ErrRestored, err)
		require.Equal(t, ErrRestored, w.put(w.begin(), leased(1, "new")...))
		w.requireExpiry("leased", ttl)
		w.requireExpiry("session", deadline-w.now)
		require.True(t, w.has("changed before") && w.has("written after"))
		require.Empty(t, w.present(prefix))
	}
}

// FuzzForeignRows overwrites a row of one lease, as any of TiKV's clients can, and adds one. Another lease
// must still expire.
func FuzzForeignRows(f *testing.F) {
	for i := range uint8(5) {
		f.Add(i, "living/0000000000000001x", []byte{i})
		f.Add(i, "expiring/0000000000000001/", make([]byte, 50))
	}
	f.Fuzz(func(t *testing.T, victim uint8, name string, value []byte) {
		w := newWorld(t, 1)
		w.grant(1, ttl, "a")
		rows := w.present(prefix)
		w.write(Row{Key: rows[int(victim)%len(rows)].Key, Value: value}, Row{Key: []byte(prefix + name), Value: value})
		w.sweep()
		w.grant(2, ttl, "b")
		w.pass(2 * ttl)
		require.False(t, w.has("b"))
	})
}

func TestAJoinedRenewalSkipsLeasesThatHaveEnded(t *testing.T) {
	w, _ := swept(t)
	w.grant(1, ttl, "a")
	w.grant(2, ttl, "b")
	w.grant(3, 2*ttl, "c")
	w.pass(ttl / 2)
	require.NoError(t, w.begin().Revoke(t.Context(), 2))
	renewed, err := w.begin().RenewAll(t.Context(), []ID{3, 2, 1, 4, 1})
	require.NoError(t, err)
	require.Equal(t, map[ID]Info{
		1: {ID: 1, TTL: ttl, Remaining: ttl}, 3: {ID: 3, TTL: 2 * ttl, Remaining: 2 * ttl},
	}, renewed)
	w.requireExpiry("a", ttl)
	require.False(t, w.has("b"))
	w.requireExpiry("c", ttl-soon)
}
