package shoal_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/shoaltest"
)

func open(t *testing.T, c *shoaltest.Cluster) *shoal.DB {
	db, err := shoal.Open(t.Context(), []string{c.PD()}, shoal.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// split splits the cluster's regions at some keys of transactions.
func split(t *testing.T, c *shoaltest.Cluster, keys ...string) {
	txn, err := rawclient.OpenTxn(t.Context(), c.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer txn.Close()
	for _, key := range keys {
		_, err = txn.SplitRegions(t.Context(), [][]byte{[]byte(key)}, false, nil)
		require.NoError(t, err)
	}
}

// The subtests share one cluster. It has a boundary within the keys of each of them.
func TestDB(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	db, other := open(t, c), open(t, c)
	require.NoError(t, db.Put(t.Context(), []byte("first"), []byte("1")))
	split(t, c, "model/3", "model/6", "room/wide/m", "count/m", "doomed/1500", "extreme/m", "kept/m")
	for name, test := range map[string]func(*testing.T, *shoal.DB, *shoal.DB){
		"model": testAgainstAModel, "phantom": testPhantoms, "counter": testCounters, "errors": testErrors,
		"contended": testAContendedKey, "history": testHistoryAndWatch, "locks": testLocks, "expiry": testExpiry,
		"no limit": testTheGreatestLimit, "late conflict": testAContextThatEndsDuringACommit,
		"empty": testEmptyValues, "delete range": testDeleteRange, "versions": testVersionsAndAttempts,
		"snapshot": testReadsWithoutAConflict, "extremes": testMaxAndMin, "window": testACounterThatExpires,
		"deleted lock": testAHolderLearnsOfADeletion, "kept lease": testACounterKeepsItsLease,
		"failed unlock": testALockAfterAFailedUnlock, "future watch": testAWatchFromTheFuture,
		"silent scheduler": func(t *testing.T, _, _ *shoal.DB) { testASilentFirstScheduler(t, c.PD()) },
		"handovers":        func(t *testing.T, _, _ *shoal.DB) { testHandovers(t, c) },
		"turns":            func(t *testing.T, _, _ *shoal.DB) { testProgramsTakeTurns(t, c) },
		"overwritten lock": testAnUnlockAfterAnotherWrite, "mistakes": testErrorsNameTheCallersMistake,
		"regained lock": func(t *testing.T, db, _ *shoal.DB) { testALeaseRegainsItsKey(t, db) },
		"closed":        func(t *testing.T, _, _ *shoal.DB) { testAViewOfThePastAfterClose(t, open(t, c)) },
		"close":         func(t *testing.T, db, _ *shoal.DB) { testCloseDuringACommit(t, open(t, c), db) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, db, other)
		})
	}
}

func rowsOf(t *testing.T, tx *shoal.Tx, r shoal.Range, options ...shoal.ScanOption) (rows []string) {
	for row, err := range tx.Scan(r, options...) {
		require.NoError(t, err)
		rows = append(rows, fmt.Sprintf("%s=%s", row.Key, row.Value))
	}
	return rows
}

// Reads and scans see the snapshot with the transaction's own writes, and a failed function writes nothing.
func testAgainstAModel(t *testing.T, db, _ *shoal.DB) {
	rng, committed, abort := rand.New(rand.NewPCG(1, 2)), map[string]int{}, errors.New("abort")
	key := func() string { return fmt.Sprint("model/", rng.IntN(10)) }
	for range 60 {
		var model map[string]int
		err := db.Update(t.Context(), func(tx *shoal.Tx) error {
			model = maps.Clone(committed)
			for range rng.IntN(8) {
				switch k, n := key(), rng.IntN(100); rng.IntN(5) {
				case 0:
					model[k] = n
					require.NoError(t, tx.Put([]byte(k), fmt.Append(nil, n)))
				case 1:
					delete(model, k)
					require.NoError(t, tx.Delete([]byte(k)))
				case 2:
					model[k] += n
					require.NoError(t, tx.Add([]byte(k), int64(n)))
				case 3:
					value, err := tx.Get([]byte(k))
					want, exists := model[k]
					require.Equal(t, !exists, errors.Is(err, shoal.ErrNotFound))
					require.True(t, !exists || fmt.Sprint(want) == string(value))
				default:
					checkScan(t, tx, model, k, key(), n%2 == 0, 1+n%7)
				}
			}
			if rng.IntN(5) == 0 {
				return abort
			}
			return nil
		})
		if err != abort {
			require.NoError(t, err)
			committed = model
		}
	}
}

func checkScan(t *testing.T, tx *shoal.Tx, model map[string]int, from, to string, reverse bool, limit int) {
	var want []string
	for _, k := range slices.Sorted(maps.Keys(model)) {
		if k >= from && k < to {
			want = append(want, fmt.Sprintf("%s=%d", k, model[k]))
		}
	}
	options := []shoal.ScanOption{shoal.Limit(limit)}
	if reverse {
		slices.Reverse(want)
		options = append(options, shoal.Reverse())
	}
	got := rowsOf(t, tx, shoal.Range{Start: []byte(from), End: []byte(to)}, options...)
	require.Equal(t, want[:min(limit, len(want))], got)
}

// A booking that commits between the scan and the commit of another makes that one run again.
func testPhantoms(t *testing.T, db, other *shoal.DB) {
	for _, room := range []string{"room/narrow/", "room/wide/"} {
		runs := 0
		require.NoError(t, db.Update(t.Context(), func(tx *shoal.Tx) error {
			booked := rowsOf(t, tx, shoal.Prefix(room))
			if runs++; len(booked) > 0 {
				return nil
			}
			require.NoError(t, other.Put(t.Context(), []byte(room+"zoe"), []byte("1")))
			return tx.Put([]byte(room+"ann"), []byte("1"))
		}))
		require.Equal(t, 2, runs)
		_, err := db.Get(t.Context(), []byte(room+"ann"))
		require.ErrorIs(t, err, shoal.ErrNotFound)
	}
}

func testCounters(t *testing.T, db, other *shoal.DB) {
	near, far := []byte("count/a"), []byte("count/z")
	var clients sync.WaitGroup
	for i := range 12 {
		clients.Go(func() {
			for range 5 {
				assert.NoError(t, []*shoal.DB{db, other}[i%2].Update(t.Context(), func(tx *shoal.Tx) error {
					if i%3 == 0 {
						_, _ = tx.Get(near)
					}
					if i%4 == 0 {
						_ = tx.Add(far, 1)
					}
					return tx.Add(near, 1)
				}))
			}
		})
	}
	clients.Wait()
	require.NoError(t, db.View(t.Context(), func(tx *shoal.Tx) error {
		values, err := tx.GetMany(far, []byte("count/absent"), near, far)
		require.Equal(t, [][]byte{[]byte("15"), nil, []byte("60"), []byte("15")}, values)
		return err
	}))
}

// Each error has its kind, and the transaction writes nothing, although its function ignores the error.
func testErrors(t *testing.T, db, _ *shoal.DB) {
	key, text := []byte("errors/written"), []byte("errors/text")
	require.NoError(t, db.Put(t.Context(), text, []byte("text")))
	for name, c := range map[string]struct {
		do   func(*shoal.Tx)
		want error
	}{
		"value of key": {func(tx *shoal.Tx) { tx.Add(text, 1) }, shoal.ErrNotInteger},
		"is empty":     {func(tx *shoal.Tx) { tx.Put(nil, text) }, shoal.ErrInvalid},
		"a Snapshot":   {func(tx *shoal.Tx) { tx.Snapshot().DeleteRange(shoal.Prefix("none")) }, shoal.ErrInvalid},
		"reserved":     {func(tx *shoal.Tx) { tx.Get([]byte("\xff\xffshoal/x")) }, shoal.ErrInvalid},
		"whole second": {func(tx *shoal.Tx) { tx.Put(text, text, shoal.WithTTL(time.Millisecond)) }, shoal.ErrInvalid},
		"limit is":     {func(tx *shoal.Tx) { tx.Delete(make([]byte, 1<<20)) }, shoal.ErrTooLarge},
		"limit: 8192":  {func(tx *shoal.Tx) { tx.Delete(make([]byte, 8193)) }, shoal.ErrTooLarge},
		"8 MiB":        {func(tx *shoal.Tx) { tx.Put(text, make([]byte, 8<<20)) }, shoal.ErrTooLarge},
		"may read at most": {func(tx *shoal.Tx) {
			var keys [][]byte
			for i := range 100_001 {
				keys = append(keys, fmt.Append(nil, i))
			}
			tx.GetMany(keys...)
		}, shoal.ErrTooLarge},
	} {
		err := db.Update(t.Context(), func(tx *shoal.Tx) error {
			require.NoError(t, tx.Put(key, key))
			c.do(tx)
			return nil
		})
		require.ErrorIs(t, err, c.want)
		require.ErrorContains(t, err, name)
	}
	_, err := db.Get(t.Context(), key)
	require.ErrorIs(t, err, shoal.ErrNotFound)

	var kept *shoal.Tx
	err = db.View(t.Context(), func(tx *shoal.Tx) error { kept = tx; return tx.Delete(text) })
	require.ErrorIs(t, err, shoal.ErrInvalid)
	_, err = kept.Get(text)
	require.ErrorIs(t, err, shoal.ErrInvalid)
	require.Panics(t, func() { _ = db.Update(t.Context(), func(tx *shoal.Tx) error { kept = tx; panic("gives up") }) })
	require.ErrorIs(t, kept.Put(key, key), shoal.ErrInvalid, "nobody would commit it")

	large := bytes.Repeat([]byte("v"), 3<<20)
	require.NoError(t, db.Update(t.Context(), func(tx *shoal.Tx) error {
		return errors.Join(tx.Put(key, large), tx.Put(text, large))
	}))
	value, err := db.Get(t.Context(), text)
	require.True(t, bytes.Equal(large, value), err)
}

func testAContendedKey(t *testing.T, db, other *shoal.DB) {
	key, runs := []byte("contended"), 0
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := db.Update(ctx, func(tx *shoal.Tx) error {
		if runs++; runs == 4 {
			cancel()
		}
		_, _ = tx.Get(key)
		require.NoError(t, other.Put(t.Context(), key, key))
		return tx.Put([]byte("contended/result"), key)
	})
	require.ErrorIs(t, err, shoal.ErrConflict)
	require.ErrorIs(t, err, context.Canceled)
	conflict, _ := errors.AsType[*shoal.Error](err)
	require.Equal(t, key, conflict.Key)
}

func now(t *testing.T, db *shoal.DB) shoal.Timestamp {
	ts, err := db.Now(t.Context())
	require.NoError(t, err)
	return ts
}

// changes returns the first n changes of a range after a timestamp.
func changes(t *testing.T, db *shoal.DB, r shoal.Range, after shoal.Timestamp, n int) (found []string) {
	for batch, err := range db.Watch(t.Context(), r, after) {
		require.NoError(t, err)
		for _, c := range batch.Changes {
			found = append(found, fmt.Sprintf("%s=%s", c.Key, c.Value))
		}
		if len(found) >= n {
			break
		}
	}
	return found
}

func testHistoryAndWatch(t *testing.T, db, _ *shoal.DB) {
	ctx, key := t.Context(), []byte("history/b")
	require.NoError(t, db.Put(ctx, key, []byte("old")))
	then := now(t, db)
	require.NoError(t, errors.Join(db.Put(ctx, []byte("history/d"), key), db.Put(ctx, key, []byte("new")), db.Delete(ctx, key)))
	for _, options := range [][]shoal.ViewOption{{shoal.At(then)}, {shoal.At(then), shoal.Stale(0)}} {
		require.NoError(t, db.View(ctx, func(tx *shoal.Tx) error {
			require.Equal(t, []string{"history/b=old"}, rowsOf(t, tx, shoal.Prefix("history/")))
			return nil
		}, options...))
	}
	require.ErrorIs(t, db.View(ctx, nil, shoal.At(then*2)), shoal.ErrInvalid)
	r := shoal.Range{Start: []byte("history/a"), End: []byte("history/c")}
	require.Equal(t, []string{"history/b=new", "history/b="}, changes(t, db, r, then, 2))
}

func testLocks(t *testing.T, db, other *shoal.DB) {
	ctx, key := t.Context(), []byte("lock")
	mine, err := db.NewLease(ctx, time.Minute)
	require.NoError(t, err)
	theirs, err := other.NewLease(ctx, time.Minute)
	require.NoError(t, err)
	first, err := mine.Lock(ctx, key)
	require.NoError(t, err)
	for _, l := range []*shoal.Lease{mine, theirs} {
		_, err = l.TryLock(ctx, key)
		require.ErrorIs(t, err, shoal.ErrLocked)
	}
	next := make(chan *shoal.Lock)
	go func() {
		lock, err := theirs.Lock(ctx, key)
		assert.NoError(t, err)
		next <- lock
	}()
	var second *shoal.Lock
	err = db.Update(ctx, func(tx *shoal.Tx) error {
		if err := tx.Fence(first); err != nil {
			return err
		}
		require.NoError(t, mine.Revoke(ctx))
		second = <-next
		return tx.Put([]byte("lock/protected"), key)
	})
	require.ErrorIs(t, err, shoal.ErrLockLost)
	require.ErrorIs(t, mine.Err(), shoal.ErrLeaseEnded)
	require.Greater(t, second.Token(), first.Token())
	require.ErrorIs(t, first.Unlock(ctx), shoal.ErrLockLost)
	require.ErrorIs(t, db.Put(ctx, []byte("lock/late"), key, shoal.WithLease(mine)), shoal.ErrLeaseEnded)
	require.NoError(t, second.Unlock(ctx))
	_, err = theirs.TryLock(ctx, key)
	require.NoError(t, err)
}

func testExpiry(t *testing.T, db, _ *shoal.DB) {
	ctx, before := t.Context(), now(t, db)
	l, err := db.NewLease(ctx, time.Minute)
	require.NoError(t, err)
	require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
		return errors.Join(
			tx.Put([]byte("expiry/kept"), []byte("1"), shoal.WithLease(l)), tx.Put([]byte("expiry/kept"), []byte("2")),
			tx.Put([]byte("expiry/leased"), []byte("3"), shoal.WithLease(l)))
	}))
	require.NoError(t, l.Revoke(ctx))
	require.NoError(t, db.Put(ctx, []byte("expiry/ttl"), []byte("4"), shoal.WithTTL(2*time.Second)))
	require.Equal(t, []string{"expiry/kept=2", "expiry/leased=3", "expiry/leased=", "expiry/ttl=4", "expiry/ttl="},
		changes(t, db, shoal.Prefix("expiry/"), before, 5))
}

func TestAClusterOfRawKeysAndAClosedDB(t *testing.T) {
	c, key := shoaltest.Start(t, shoaltest.Stores(1)), []byte("k")
	raw, err := rawclient.Open(t.Context(), c.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer raw.Close()
	require.NoError(t, raw.Put(t.Context(), key, key))
	db := open(t, c)
	err = db.Put(t.Context(), key, key)
	require.ErrorIs(t, err, shoal.ErrUnsupported)
	require.ErrorContains(t, err, "use another cluster")

	_, err = shoal.Open(t.Context(), []string{c.PD()}, shoal.Options{Keyspace: "absent"})
	require.ErrorIs(t, err, shoal.ErrInvalid)
	require.NoError(t, db.Close())
	_, err = db.Get(t.Context(), key)
	require.ErrorIs(t, err, shoal.ErrInvalid)
}

func testAViewOfThePastAfterClose(t *testing.T, db *shoal.DB) {
	require.NoError(t, db.Close())
	for _, option := range []shoal.ViewOption{shoal.At(1), shoal.Stale(0)} {
		require.ErrorIs(t, db.View(t.Context(), nil, option), shoal.ErrInvalid)
	}
}
