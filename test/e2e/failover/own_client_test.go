//go:build e2e

package failover

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// TestFailoverOfPackageShoal measures the figures of docs/operate/sizing.md: how long an Update takes that
// begins just after a leader has failed. No call may fail, and each one must count exactly once.
func TestFailoverOfPackageShoal(t *testing.T) {
	size.OnlyFull(t)
	const runs = 5
	c := process.StartGroup(t, process.Binary(t), 3, 3)
	c.WaitSettled()
	db, err := shoal.Open(t.Context(), c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	defer db.Close()
	commits := &counter{t: t, db: db}

	type P = *process.Process
	store := func() P { return c.Stores[c.Leading(0)] }
	scheduler := func() P { return leaderOf(t, c) }
	for _, event := range []struct {
		name          string
		victim        func() P
		fail, recover func(P)
	}{
		{"the leading store is killed", store, P.Kill, P.Start},
		{"the leading store hangs", store, P.Suspend, P.Resume},
		{"the leading scheduler is killed", scheduler, P.Kill, P.Start},
		{"the leading scheduler hangs", scheduler, P.Suspend, P.Resume},
	} {
		var took []time.Duration
		for range runs {
			leaderOf(t, c)
			c.WaitWhole()
			commits.runFor(3 * time.Second) // the connections to the previous victim end their backoff
			victim := event.victim()
			event.fail(victim)
			took = append(took, commits.increment())
			event.recover(victim)
		}
		slices.Sort(took)
		t.Logf("%s: the next transaction took %v (median); all: %v", event.name, took[runs/2], took)
	}
}

// counter increments one key, and knows the value that the key must have.
type counter struct {
	t     *testing.T
	db    *shoal.DB
	value int
}

// increment returns how long its transaction has taken.
func (c *counter) increment() time.Duration {
	ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
	defer cancel()
	key, began := []byte("counter"), time.Now()
	var value []byte
	require.NoError(c.t, c.db.Update(ctx, func(tx *shoal.Tx) (err error) {
		if err := tx.Add(key, 1); err != nil {
			return err
		}
		value, err = tx.Get(key)
		return err
	}))
	c.value++
	require.Equal(c.t, strconv.Itoa(c.value), string(value))
	return time.Since(began).Round(10 * time.Millisecond)
}

func (c *counter) runFor(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; {
		c.increment()
	}
}
