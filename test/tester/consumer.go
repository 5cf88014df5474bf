package tester

import (
	stderrors "errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/internal/wait"
)

const (
	consumerName = "tester"
	// batchesOfAWatch is the number of batches after which the consumer begins another watch.
	batchesOfAWatch = 5
)

// consumer follows all keys of the programs with a named watch. What it has acknowledged must be exactly the
// commits, with their old values, however often its watch begins again.
type consumer struct {
	*run
	db *shoal.DB
	// doubtful is the batch whose acknowledgement has an unknown outcome. The next watch's position decides.
	doubtful shoal.Batch
	// former is the first batch of the previous watch, which must be fenced.
	former shoal.Batch

	mu    sync.Mutex
	acked []consumed
}

type consumed struct {
	Change
	old Value
}

// startConsumer creates the consumer before the programs write.
func (r *run) startConsumer() error {
	if !r.plan.Cluster.Consumer {
		return nil
	}
	db, err := r.open(r.access.Keyspace)
	if err != nil {
		return err
	}
	c := &consumer{run: r, db: db}
	if err := c.watch(1); err != nil {
		_ = db.Close()
		return err
	}
	r.consumer = c
	r.helpers.Go(func() {
		defer db.Close()
		for wait.Sleep(r.ctx, 10*time.Millisecond) {
			err := c.watch(batchesOfAWatch)
			if r.feed.isComplete() && stderrors.Is(err, shoal.ErrFenced) { // checkConsumer has deleted it
				return
			}
			if err != nil && r.ctx.Err() == nil && !isTransient(err) {
				r.fail(failure("result", "the consumer fails without a cause: %v", err))
				return
			}
		}
	})
	return nil
}

func isTransient(err error) bool {
	return stderrors.Is(err, shoal.ErrUnavailable) || stderrors.Is(err, shoal.ErrUndetermined) ||
		stderrors.Is(err, shoal.ErrConflict)
}

// watch handles some batches, and leaves one more unacknowledged.
func (c *consumer) watch(batches int) error {
	options := []shoal.WatchOption{shoal.Named(consumerName), shoal.HoldFor(time.Hour), shoal.OldValues()}
	for b, err := range c.db.Watch(c.ctx, shoal.Range{}, 0, options...) {
		if err == nil && len(b.Changes) == 0 {
			err = c.begin(b)
		}
		if batches--; err != nil || batches == 0 {
			return err
		}
		c.doubtful = b
		err = c.db.Update(c.ctx, func(tx *shoal.Tx) error { return tx.Ack(b) })
		if stderrors.Is(err, shoal.ErrTooOld) { // a gc has ended the transaction
			return nil
		} else if err != nil {
			return err
		}
		c.settle(b.Timestamp)
	}
	return nil
}

// begin handles the first batch of a watch.
func (c *consumer) begin(first shoal.Batch) error {
	c.settle(first.Timestamp)
	former := c.former
	if c.former = first; former.Timestamp != 0 && c.db.Ack(c.ctx, former) == nil {
		return errors.New("a fenced watch has acknowledged")
	}
	return nil
}

// settle records the doubtful batch if the consumer's position has passed it.
func (c *consumer) settle(position shoal.Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, change := range c.doubtful.Changes {
		if position >= c.doubtful.Timestamp {
			seen := Change{Key(change.Key), valueOf(change.Value), uint64(change.Timestamp)}
			c.acked = append(c.acked, consumed{seen, valueOf(change.Old)})
		}
	}
	c.doubtful = shoal.Batch{}
}

// checkConsumer waits until the consumer has acknowledged exactly the commits, and then deletes it.
func (r *run) checkConsumer() bool {
	c := r.consumer
	return c == nil || r.await("history", "the consumer differs from the commits", c.compare) &&
		r.await("hang", "the consumer cannot be deleted", func() error { return c.db.DeleteConsumer(r.ctx, consumerName) })
}

func (c *consumer) compare() error {
	var want []consumed
	for _, commit := range c.feed.commits() {
		for i, change := range commit.Changes {
			want = append(want, consumed{change, commit.before[i].Value})
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Equal(want, c.acked) {
		return nil
	}
	same := 0
	for same < min(len(want), len(c.acked)) && want[same] == c.acked[same] {
		same++
	}
	return fmt.Errorf("after %d equal changes, it has %.300v, and the commits have %.300v", same,
		fmt.Sprint(c.acked[same:min(same+3, len(c.acked))]), fmt.Sprint(want[same:min(same+3, len(want))]))
}
