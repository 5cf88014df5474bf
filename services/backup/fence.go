package backup

import (
	"context"
	stderrors "errors"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/proto/receipt"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A follower, a promotion and the fence of a source all begin alike. The process gets a new epoch from the
// scheduler, waits until all stores reject the writes of others, and ends the transactions that these others
// have begun. From then on the keys change only if this process writes them.

// holdFence changes the fence, and runs do as its holder. It cancels do when another process takes over.
func (c *Cluster) holdFence(ctx context.Context, q api.ChangeFence, do func(context.Context, api.Fence) error) error {
	host, _ := os.Hostname() // the name is only for messages
	q.Holder = host + "/" + randomName()
	f, err := c.pd.ChangeFence(ctx, q)
	if err != nil {
		return err
	}
	held, cancel := context.WithCancelCause(kvclient.WithSource(ctx, registration.FenceHolder(f.Epoch)))
	var renewing sync.WaitGroup
	renewing.Go(func() { cancel(c.renewFence(held, f.Epoch)) })
	if err = c.awaitStores(held, f.Epoch); err == nil {
		err = c.endTransactions(held)
	}
	if err == nil {
		err = do(held, f.Fence)
	}
	if cause := context.Cause(held); err != nil && cause != nil {
		err = cause
	}
	cancel(nil)
	renewing.Wait()
	if err == nil { // a follower must not take over before a promotion opens the fence
		return nil
	}
	leaving, end := context.WithTimeout(context.WithoutCancel(ctx), reportTimeout)
	defer end()
	_ = c.pd.ReportFence(leaving, api.FenceReport{Epoch: f.Epoch, Leaves: true}) // else a successor waits longer
	return err
}

// renewFence reports to the scheduler until ctx ends, or until another epoch has begun.
func (c *Cluster) renewFence(ctx context.Context, epoch uint64) error {
	for wait.Sleep(ctx, api.FenceRenewEvery) {
		if err := c.pd.ReportFence(ctx, api.FenceReport{Epoch: epoch}); isConflict(err) {
			return errors.New("another process has taken over the cluster's fence")
		}
	}
	return ctx.Err()
}

// awaitStores returns when all stores follow an epoch.
func (c *Cluster) awaitStores(ctx context.Context, epoch uint64) error {
	pauses := wait.Backoff{First: 10 * time.Millisecond, Longest: time.Second}
	for began := time.Now(); ; {
		var f api.FenceStatus
		err := insist(ctx, func() (err error) {
			f, err = c.pd.Fence(ctx)
			return err
		})
		switch {
		case err != nil:
			return err
		case f.Epoch != epoch:
			return errors.Errorf("another process has changed the fence, which is %q now", f.State)
		case len(f.Unconfirmed) == 0:
			return nil
		case time.Since(began) > retryTimeout:
			return errors.Errorf("the stores %v have not confirmed that the cluster is %q: `shoal ctl health` shows their state",
				f.Unconfirmed, f.State)
		}
		c.requestHeartbeats(ctx, f.Unconfirmed)
		if !pauses.Sleep(ctx) {
			return ctx.Err()
		}
	}
}

// requestHeartbeats ignores errors, because each store also sends heartbeats by itself.
func (c *Cluster) requestHeartbeats(ctx context.Context, stores []uint64) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var asking sync.WaitGroup
	for _, id := range stores {
		asking.Go(func() {
			if conn, err := c.conn.Store(ctx, id); err == nil {
				_ = backup.RequestHeartbeat(ctx, conn)
			}
		})
	}
	asking.Wait()
}

// endTransactions rolls back all transactions that have not committed. The fence lets their commits pass.
func (c *Cluster) endTransactions(ctx context.Context) error {
	cluster, err := c.pd.Cluster(ctx)
	if err != nil || !cluster.Data.HasTransactions() {
		return err
	}
	now, err := c.timestamp(ctx)
	if err != nil {
		return err
	}
	return c.runSweep(ctx, gc.NewSweep(now))
}

// Fence makes a cluster reject all writes. It returns a timestamp after which no transaction commits.
func (c *Cluster) Fence(ctx context.Context) (last uint64, _ error) {
	switch cluster, err := c.pd.Cluster(ctx); {
	case err != nil:
		return 0, err
	case !cluster.Data.HasTransactions():
		return 0, errors.New("the cluster holds no transactions, so no standby can follow it")
	}
	err := c.holdFence(ctx, api.ChangeFence{To: api.Fenced}, func(ctx context.Context, _ api.Fence) (err error) {
		// A log without changes advances only once a minute. This deletion of an absent key makes it advance now.
		ctx, cancel := context.WithTimeout(ctx, retryTimeout)
		defer cancel()
		txn := c.client.Keys().BeginWith(keyclient.Terms{})
		txn.Replace([]byte(fenceKey), nil)
		last, err = txn.Commit(ctx, false)
		return err
	})
	if isConflict(err) { // the scheduler has refused, and changed nothing
		return 0, err
	}
	return last, errors.Annotate(err, "the cluster may reject writes already: run the command again, or with --lift")
}

// isConflict reports whether the scheduler has refused a request because of the fence's state.
func isConflict(err error) bool {
	refused, ok := stderrors.AsType[*pdapi.Error](err)
	return ok && refused.Code == http.StatusConflict
}

// LiftFence undoes Fence. It also gives up a standby that has not loaded its backup.
func (c *Cluster) LiftFence(ctx context.Context) error {
	return c.openFence(ctx, api.ChangeFence{To: api.Lifted})
}

// openFence ends the fence, and returns when the stores accept writes.
func (c *Cluster) openFence(ctx context.Context, q api.ChangeFence) error {
	var f api.FenceStatus
	err := insist(ctx, func() (err error) {
		f, err = c.pd.ChangeFence(ctx, q)
		return err
	})
	if err != nil {
		return err
	}
	c.resumeLeases(ctx)
	return c.awaitStores(ctx, f.Epoch)
}

// checkUnfenced returns an error if the stores would reject the rows of a restore.
func checkUnfenced(cluster *registration.Cluster) error {
	if f := cluster.Fence; f != nil && !f.Lifted {
		return errors.New("the cluster is a standby or fenced, and accepts no rows: `shoal ctl health` shows its state")
	}
	return nil
}

// fenceKey is deleted by the last commit of a fenced cluster.
const fenceKey = receipt.Prefix + "fence"
