package client

import (
	"cmp"
	"context"
	stderrors "errors"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/wait"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// An address is no identity: after a disaster, an administrator starts an empty cluster at the same
// addresses, and restores a backup into it. A service must not use that cluster at once, because a single
// write would block the restore. It must not exit either, because its next start would accept the empty
// cluster. So a Cluster stays with its first ID until Follow finds that the restore has finished.

// OtherClusterError is the error while another cluster answers at the addresses.
type OtherClusterError = pdapi.OtherClusterError

// ID returns the ID of the cluster, or 0 before the first contact.
func (c *Cluster) ID() uint64 { return c.api.Addresses().Pinned() }

// Check returns an error unless a scheduler of this cluster leads and has stores. It does not wait for that.
func (c *Cluster) Check(ctx context.Context) error {
	group, err := c.api.Members(ctx)
	if err != nil {
		return err
	}
	own, answers := c.ID(), group.Header.ClusterID
	if own != 0 && own != answers {
		return &OtherClusterError{Own: own, Other: answers}
	}
	stores, err := c.api.Stores(ctx)
	if err != nil {
		return err
	}
	if len(stores) == 0 {
		return errors.Errorf("the scheduler at %s has no stores; start one with `shoal store --pd %[1]s`", c.options.PD)
	}
	if own == 0 {
		c.api.Addresses().Pin(answers)
	}
	return nil
}

// Follow is Check, but it changes to another cluster that has finished restoring this one. With the name of a
// keyspace, the restore of that keyspace is enough. Clients that were opened before stay with the former
// cluster, so the caller must replace them if ID has changed. Only one goroutine may call Follow.
func (c *Cluster) Follow(ctx context.Context, keyspace string) error {
	err := c.Check(ctx)
	other, replaced := stderrors.AsType[*OtherClusterError](err)
	if !replaced {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout)
	defer cancel()
	at := pdgrpc.NewAddresses(c.Addresses())
	at.Pin(other.Other)
	successor, err := c.dialScheduler(ctx, at)
	if err != nil {
		return other
	}
	defer successor.Close()
	for _, name := range slices.Compact([]string{"", keyspace}) {
		if h, err := successor.History(ctx, name); err == nil && h.Cluster == other.Own {
			c.changeTo(other.Other)
			return c.Check(ctx)
		}
	}
	return other
}

func (c *Cluster) changeTo(id uint64) {
	c.options.Logger.Info("following the cluster that has restored the former one",
		zap.Uint64("former", c.ID()), zap.Uint64("cluster", id))
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.scheduler != nil {
		c.scheduler.Close()
	}
	c.scheduler = nil
	c.api.Addresses().Pin(id)
}

// CheckEvery is how often a service checks which cluster answers.
const CheckEvery = 3 * time.Second

// FollowMembers learns the schedulers' addresses until ctx ends. A service needs it if it uses only TiKV's
// clients for a long time: they keep what they learn to themselves, so the next client would be opened at
// schedulers that have been replaced.
func (c *Cluster) FollowMembers(ctx context.Context) {
	for wait.Sleep(ctx, CheckEvery) {
		_, _ = c.api.Members(ctx) // the service's own requests report an outage
	}
}

// While runs do. If another cluster answers meanwhile, it cancels do, and returns an *OtherClusterError.
func (c *Cluster) While(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	replaced := make(chan error, 1)
	go func() {
		defer close(replaced)
		for wait.Sleep(ctx, CheckEvery) {
			if err := c.Check(ctx); stderrors.As(err, new(*OtherClusterError)) {
				replaced <- err
				cancel()
			}
		}
	}()
	err := do(ctx)
	cancel()
	return cmp.Or(<-replaced, err)
}
