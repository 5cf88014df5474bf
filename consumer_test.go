package shoal_test

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
)

// consumer is a watch of the keys that begin with its name.
type consumer struct {
	*testing.T
	pull func() (shoal.Batch, error, bool)
	// position is that of the first batch.
	position shoal.Timestamp
}

func consume(t *testing.T, db *shoal.DB, name string, after shoal.Timestamp) *consumer {
	pull, stop := iter.Pull2(db.Watch(t.Context(), shoal.Prefix(name), after, shoal.Named(name), shoal.OldValues()))
	t.Cleanup(stop)
	c := &consumer{T: t, pull: pull}
	first := c.next()
	require.Empty(t, first.Changes)
	c.position = first.Timestamp
	return c
}

func (c *consumer) next() shoal.Batch {
	c.Helper()
	b, err, _ := c.pull()
	require.NoError(c, err)
	return b
}

func (c *consumer) failure() error {
	_, err, _ := c.pull()
	return err
}

func TestConsumers(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	db := open(t, c)
	require.NoError(t, db.Put(t.Context(), []byte("first"), nil))
	t.Run("group", func(t *testing.T) {
		for name, test := range map[string]func(*testing.T, *shoal.DB){
			"successor": testASuccessor, "old values": testOldValues, "mistakes": testMistakesOfAConsumer,
			"short run": func(t *testing.T, db *shoal.DB) { testAShortRun(t, c, db) },
			"backlog":   func(t *testing.T, _ *shoal.DB) { testALargeBacklog(t, open(t, c)) },
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t, db)
			})
		}
	})
	t.Run("gc", func(t *testing.T) { testAPauseBeyondGC(t, c, db) })
}

func testASuccessor(t *testing.T, db *shoal.DB) {
	ctx, former := t.Context(), consume(t, db, "jobs", 0)
	handle := func(b shoal.Batch, beforeCommit func()) error {
		return db.Update(ctx, func(tx *shoal.Tx) error {
			_ = tx.Add([]byte("handled"), int64(len(b.Changes)))
			_ = tx.Ack(b) // an ignored error ends the transaction too
			if tx.Attempt() == 1 {
				beforeCommit()
			}
			return nil
		})
	}
	require.NoError(t, db.Put(ctx, []byte("jobs/1"), nil))
	first := former.next()
	require.NoError(t, handle(first, func() {}))
	require.ErrorIs(t, handle(first, func() {}), shoal.ErrAcknowledged)

	require.NoError(t, db.Put(ctx, []byte("jobs/2"), nil))
	var successor *consumer
	require.ErrorIs(t, handle(former.next(), func() { successor = consume(t, db, "jobs", 1) }), shoal.ErrFenced)
	require.Equal(t, first.Timestamp, successor.position)
	second := successor.next()
	require.Equal(t, "jobs/2", string(second.Changes[0].Key))
	require.NoError(t, handle(second, func() {}))
	handled, err := db.Get(ctx, []byte("handled"))
	require.NoError(t, err)
	require.Equal(t, "2", string(handled))

	require.NoError(t, db.DeleteConsumer(ctx, "jobs"))
	require.NoError(t, db.Put(ctx, []byte("jobs/3"), nil))
	require.ErrorIs(t, former.failure(), shoal.ErrFenced)
	require.ErrorContains(t, successor.failure(), "was deleted")
}

// The old value of an absent key differs from an empty one, in past changes and in present ones.
func testOldValues(t *testing.T, db *shoal.DB) {
	ctx, key, long := t.Context(), []byte("olds/key"), bytes.Repeat([]byte("x"), 1000)
	live := consume(t, db, "olds", 0)
	require.NoError(t, db.Put(ctx, key, []byte("begin")))
	live.next()
	for _, value := range [][]byte{{}, long} {
		require.NoError(t, db.Put(ctx, key, value))
	}
	require.NoError(t, db.Delete(ctx, key))
	require.NoError(t, db.Put(ctx, key, nil))
	olds := func(c *consumer, n int) (all [][]byte) {
		for len(all) < n {
			for _, change := range c.next().Changes {
				all = append(all, change.Old)
			}
		}
		return all
	}
	want := [][]byte{nil, []byte("begin"), {}, long, nil}
	require.Equal(t, want[1:], olds(live, 4))
	require.Equal(t, want, olds(consume(t, db, "olds", 0), 5))
}

func testMistakesOfAConsumer(t *testing.T, db *shoal.DB) {
	ctx := t.Context()
	for text, options := range map[string][]shoal.WatchOption{
		"cannot be the name": {shoal.Named("")}, "needs the option Named": {shoal.HoldFor(time.Hour)},
		"to 7 days": {shoal.Named("short"), shoal.HoldFor(time.Second)},
	} {
		for _, err := range db.Watch(ctx, shoal.Range{}, 0, options...) {
			require.ErrorIs(t, err, shoal.ErrInvalid)
			require.ErrorContains(t, err, text)
		}
	}
	require.ErrorIs(t, db.Ack(ctx, shoal.Batch{Timestamp: 5}), shoal.ErrInvalid)
}

// A backlog of several times the watch's memory arrives in the order of its commits, which is the reverse of
// that of its keys, and in batches that fit into a transaction.
func testALargeBacklog(t *testing.T, db *shoal.DB) {
	const commits, size = 80, 100 << 10
	db.LimitWatches(3 << 20)
	after, err := db.Now(t.Context())
	require.NoError(t, err)
	key := func(i int) []byte { return fmt.Appendf(nil, "backlog/%03d", commits-i) }
	for i := range commits {
		require.NoError(t, db.Put(t.Context(), key(i), make([]byte, size)))
	}
	c := consume(t, db, "backlog", after)
	for seen := 0; seen < commits; {
		b := c.next()
		require.LessOrEqual(t, len(b.Changes), 1<<20/size+1)
		for _, change := range b.Changes {
			require.Equal(t, key(seen), change.Key)
			seen++
		}
		require.NoError(t, db.Ack(t.Context(), b))
	}
}

// A program that ends right after it has caught up gets its whole hold from the new position.
func testAShortRun(t *testing.T, c *shoaltest.Cluster, db *shoal.DB) {
	require.NoError(t, db.Put(t.Context(), []byte("cron/1"), nil))
	past := shoal.TimestampAt(time.Now().Add(-5 * time.Minute))
	for b, err := range db.Watch(t.Context(), shoal.Prefix("cron"), past) {
		require.NoError(t, err)
		if len(b.Changes) > 0 { // the change is resolved, so the consumer is not idle before it
			break
		}
	}
	b := consume(t, db, "cron", past).next()
	require.NoError(t, db.Ack(t.Context(), b))
	pd, err := pdapi.New(c.PD())
	require.NoError(t, err)
	all, err := pd.Consumers(t.Context(), "")
	require.NoError(t, err)
	own := all[slices.IndexFunc(all, func(c api.Consumer) bool { return c.Name == "cron" })]
	require.WithinDuration(t, b.Timestamp.Time(), shoal.Timestamp(own.Position).Time(), time.Minute)
	require.NoError(t, db.DeleteConsumer(t.Context(), "cron"))
}

func testAPauseBeyondGC(t *testing.T, c *shoaltest.Cluster, db *shoal.DB) {
	ctx, position := t.Context(), consume(t, db, "paused", 0).position
	for i := range 3 {
		require.NoError(t, db.Put(ctx, []byte("paused/key"), fmt.Append(nil, i)))
	}
	pd, err := pdapi.New(c.PD())
	require.NoError(t, err)
	_, err = pd.Collect(ctx, 0)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		run, err := pd.Collection(ctx)
		return err == nil && run.Step == api.Collected
	}, time.Minute, 20*time.Millisecond)
	for _, err := range db.Watch(ctx, shoal.Prefix("paused"), position) {
		require.ErrorIs(t, err, shoal.ErrTooOld, "a watch without a name")
	}
	for _, err := range db.Watch(ctx, shoal.Prefix("paused"), 1, shoal.Named("new")) {
		require.ErrorIs(t, err, shoal.ErrTooOld)
	}
	var values []byte
	for again := consume(t, db, "paused", 0); len(values) < 3; {
		for _, change := range again.next().Changes {
			values = append(values, change.Value...)
		}
	}
	require.Equal(t, "012", string(values))
}
