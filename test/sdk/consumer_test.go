//go:build clients

package sdk

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// A writer numbers its commits, and puts each number into one of four keys, so that gc has versions to
// delete. Each consumer keeps the last number that it has handled, in the transaction that acknowledges it.
// It puts the key "wrong" unless it gets the next number, with the right old value.

var consumers = []string{"go", "python", "typescript"}

type outbox struct {
	*testing.T
	c    *process.Cluster
	db   *shoal.DB
	urls []string
}

func numberOf(value []byte) int {
	n, _ := strconv.Atoi(string(value)) // an absent key counts as 0
	return n
}

func (o *outbox) publish(ctx context.Context) error {
	return o.db.Update(ctx, func(tx *shoal.Tx) error {
		last, _ := tx.Get([]byte("last/writer")) // the commit reports an error
		n := numberOf(last) + 1
		_ = tx.Put([]byte("last/writer"), fmt.Append(nil, n))
		return tx.Put(fmt.Append(nil, "events/", n%4), fmt.Append(nil, n))
	})
}

// consume is the consumer in Go. It returns after any error.
func (o *outbox) consume(ctx context.Context) error {
	for b, err := range o.db.Watch(ctx, shoal.Prefix("events/"), 0, shoal.Named("go"), shoal.OldValues()) {
		if err == nil {
			err = o.db.Update(ctx, func(tx *shoal.Tx) error {
				stored, _ := tx.Get([]byte("last/go"))
				last := numberOf(stored)
				for _, c := range b.Changes {
					if last++; numberOf(c.Value) != last || numberOf(c.Old) != max(0, last-4) {
						_ = tx.Put([]byte("wrong"), fmt.Appendf(nil, "go expects %d, and gets %s after %s", last, c.Value, c.Old))
					}
				}
				_ = tx.Put([]byte("last/go"), fmt.Append(nil, last))
				return tx.Ack(b)
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// start runs all consumers, and starts each again after a failure, until kill.
func (o *outbox) start() (kill func()) {
	ctx, cancel := context.WithCancel(o.Context())
	var running sync.WaitGroup
	program := func(name string, args ...string) func(context.Context) error {
		return func(ctx context.Context) error {
			cmd := exec.CommandContext(ctx, args[0], append(append(args[1:], name, "shop"), o.urls...)...)
			cmd.Env, cmd.Stderr = presentClients(o.T).python(o.T).Env, o.Output()
			return cmd.Run()
		}
	}
	for _, run := range []func(context.Context) error{
		o.consume,
		program("python", inCheckout(o.T, "bin/sdk/venv/bin/python"), "-B", "testdata/consumer.py"),
		program("typescript", "node", "testdata/consumer.mjs"),
	} {
		running.Go(func() {
			for again := true; again; again = wait.Sleep(ctx, 200*time.Millisecond) {
				assert.NotErrorIs(o, run(ctx), shoal.ErrTooOld)
			}
		})
	}
	kill = func() { cancel(); running.Wait() }
	o.Cleanup(kill)
	return kill
}

// catchUp waits until each consumer has handled a new commit, or with publish false the last one.
func (o *outbox) catchUp(publish bool) {
	o.Helper()
	last := func(name string) (int, error) {
		value, err := o.db.Get(o.Context(), []byte("last/"+name))
		if errors.Is(err, shoal.ErrNotFound) && !publish {
			err = nil
		}
		return numberOf(value), err
	}
	var goal int
	require.EventuallyWithT(o, func(t *assert.CollectT) {
		var err error
		if publish {
			require.NoError(t, o.publish(o.Context()))
		}
		goal, err = last("writer")
		require.NoError(t, err)
	}, timeout, often)
	require.EventuallyWithT(o, func(t *assert.CollectT) {
		for _, name := range consumers {
			n, err := last(name)
			require.NoError(t, err)
			require.GreaterOrEqual(t, n, goal, name)
		}
	}, timeout, 5*often)
}

var deletedVersions = regexp.MustCompile(`(?m)^shoal_gc_deleted_total (\d+)`)

// collect runs a gc with a life time of 0, which any pause exceeds, and waits until a store has deleted
// versions.
func (o *outbox) collect() {
	o.c.Run("ctl", "gc", "run", "--keep", "0s", "--timeout", timeout.String())
	require.Eventually(o, func() bool {
		deleted := 0
		for _, addr := range o.c.Status {
			page, _ := o.c.Request("GET", "http://"+addr+"/metrics", "")
			if found := deletedVersions.FindSubmatch(page); found != nil {
				deleted += numberOf(found[1])
			}
		}
		return deleted > 0
	}, timeout, 10*often)
}

func TestConsumersSeeEachCommitOnce(t *testing.T) {
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 3, quickStores(t)...)
	c.Run("ctl", "keyspace", "create", "shop")
	gateways := []gateway{startGateway(t, c), startGateway(t, c)}
	o := &outbox{t, c, open(t, target{cluster: c, keyspace: "shop"}), []string{gateways[0].url, gateways[1].url}}
	kill := o.start()
	require.Eventually(t, func() bool { // a consumer's first transaction shows that it has its position
		n, err := 0, error(nil)
		for _, err = range o.db.Scan(t.Context(), shoal.Prefix("last/")) {
			n++
		}
		return err == nil && n == len(consumers)
	}, timeout, 5*often)

	ctx, stop := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop()
	writing.Go(func() {
		for wait.Sleep(ctx, 2*often) {
			_ = o.publish(t.Context()) // the next number follows from the stored one
		}
	})
	victims := []*process.Process{gateways[0].Process, gateways[1].Process, c.Stores[c.Leading(0)], c.Scheduler}
	for _, victim := range victims {
		o.catchUp(true)
		victim.Kill()
		victim.Start()
		o.catchUp(true)
		kill()
		kill = o.start()
	}

	kill()
	stop()
	writing.Wait()
	for range 12 {
		require.NoError(t, o.publish(t.Context()))
	}
	o.collect()
	for _, p := range []*process.Process{c.Stores[0], c.Scheduler, gateways[0].Process, gateways[1].Process} {
		p.Kill()
		p.Start()
	}
	o.start()
	o.catchUp(false)
	wrong, err := o.db.Get(t.Context(), []byte("wrong"))
	require.ErrorIs(t, err, shoal.ErrNotFound, "%s", wrong)
}
