package spool

import (
	"cmp"
	"context"
	stderrors "errors"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/client-go/v2/txnkv"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/scheduler/api"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/spool/internal/machine"
	"github.com/shoal-kv/shoal/spool/queue"
)

// Kept rows may outlive their cluster and their keyspace, whose address and name others then use. So the
// queue records the IDs. Rows wait until another cluster has restored theirs, because a write would block
// that restore. The rows of a deleted keyspace become losers, because its successor may belong to another
// team.

// identity describes the cluster and the keyspace of a client.
type identity struct {
	queue.Target
	// whole is the origin of the cluster, and keys that of the client's keys.
	whole, keys api.Origin
	// created is the timestamp at which the keyspace was created, or 0.
	created uint64
}

// original returns the latest time at which a record can have been written first. A restore commits all rows
// again, and they would otherwise seem newer than each row that was kept during the disaster.
func (i identity) original(commit uint64) uint64 {
	if i.keys.Cluster != 0 && commit <= i.keys.Since {
		return min(commit, i.keys.AsOf)
	}
	return commit
}

// connector opens clients. Options.Connect may return the same client each time, so a client is not closed
// only because the scheduler does not answer yet.
type connector struct {
	open func(context.Context) (*txnkv.Client, error)
	// last is the newest client. It belongs to the connector while pending is set.
	last    *txnkv.Client
	pending bool
}

func (c *connector) connect(ctx context.Context) (cluster, error) {
	if !c.pending || (client{Client: c.last}).replaced(ctx) {
		next, err := c.open(ctx)
		if err != nil {
			return nil, classify(err)
		}
		if next == c.last {
			return nil, errors.New("another cluster answers than that of the rows, and Options.Connect opens no new client")
		}
		c.close()
		c.last = next
	}
	identified, err := identify(ctx, c.last)
	c.pending = err != nil
	return identified, classify(err)
}

func (c *connector) close() {
	if c.pending {
		_ = c.last.Close() // it has no transaction
	}
}

// identify finds out what a client has reached. It has a time limit of its own, because Options.Connect may
// have ignored that of ctx.
func identify(ctx context.Context, txn *txnkv.Client) (c client, _ error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), silence)
	defer cancel()
	keyspace := rawclient.KeyspaceOf(txn)
	c.Client, c.reached.Target = txn, queue.Target{Cluster: txn.GetClusterID(), Keyspace: keyspace.GetId()}
	c.reached.created = machine.Timestamp(1000 * keyspace.GetCreatedAt())
	whole, err := c.history(ctx, "")
	keys, keysErr := c.history(ctx, keyspace.GetName())
	c.reached.whole, c.reached.keys = whole.Origin, keys.Origin
	return c, cmp.Or(err, keysErr)
}

func (c client) identity() identity { return c.reached }

func (c client) history(ctx context.Context, keyspace string) (pdgrpc.History, error) {
	leader, err := rawclient.Leader(c.GetPDClient())
	if err != nil {
		return pdgrpc.History{}, err
	}
	return pdgrpc.ReadHistory(ctx, leader, c.GetClusterID(), keyspace)
}

func (c client) replaced(ctx context.Context) (other bool) {
	for _, conn := range c.GetPDClient().GetServiceDiscovery().GetClientConns().Range {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		res, _ := pdpb.NewPDClient(conn.(*grpc.ClientConn)).GetMembers(ctx, &pdpb.GetMembersRequest{})
		cancel()
		id := res.GetHeader().GetClusterId() // 0 without an answer
		if id == c.GetClusterID() {
			return false
		}
		other = other || id != 0
	}
	return other
}

// reconnect opens a client in place of former, which may be nil, if the rows may go where it leads.
func (s *Spool) reconnect(former cluster) (cluster, error) {
	ctx, cancel := context.WithTimeout(s.ctx, connectTimeout)
	defer cancel()
	c, err := s.connect(ctx)
	if err == nil {
		if err = s.adopt(c.identity(), s.fresh || former == nil && s.queue.Counts().Waiting == 0); err != nil {
			c.close()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fresh, s.refusal = false, nil
	if lasting(err) || isForeign(err) {
		s.refusal = err
	}
	if err != nil {
		return nil, err
	}
	s.cluster = c
	if former != nil {
		s.work.Go(func() {
			wait.Sleep(s.ctx, s.opts.WriteTimeout) // writes may still use it
			former.close()
		})
	}
	return c, nil
}

// connectTimeout leaves time to skip schedulers that hang.
const connectTimeout = 15 * time.Second

func isForeign(err error) bool { return stderrors.As(err, new(*pdapi.OtherClusterError)) }

// adopt makes a cluster and its keyspace the queue's target. A spool that starts without rows is free, and
// accepts any.
func (s *Spool) adopt(next identity, free bool) error {
	switch old := s.queue.Target(); {
	case old == next.Target:
		return nil
	case free, old.Cluster == 0, old.Cluster == next.keys.Cluster: // a restore gives keyspaces new IDs
		return s.queue.SetTarget(next.Target, false)
	case old.Cluster == next.Cluster, old.Cluster == next.whole.Cluster:
		return s.queue.SetTarget(next.Target, true)
	default:
		return &pdapi.OtherClusterError{Own: old.Cluster, Other: next.Cluster}
	}
}
