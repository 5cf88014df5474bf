package node

import (
	"context"
	stderrors "errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
)

// A store serves only after the scheduler has accepted this start of its data directory, and only while this
// start is the latest accepted one; scheduler/cluster explains why. The steps, in order:
//
//	begin     writes a number for this start to disk
//	register  is rejected while another process has the ID or the address: look for that process (presence.go),
//	          then try again
//	mark      raises the directory's progress at intervals, so that an older copy of the directory can be
//	          recognised
//	replaced  a heartbeat's answer reports that another process has the ID: stop at once

// lookAgain is the delay between two attempts to reach a holder (the process that has the ID or the address)
// that does not answer.
const lookAgain = time.Second

func (n *Node) directory() datadir.Directory {
	return datadir.Directory{RaftLog: n.raftLog, DataEngine: n.dataEngine}
}

// begin writes the number of this start to the directory, and reads what the directory records of the
// cluster's data.
func (n *Node) begin() (err error) {
	if n.starts, err = n.directory().BeginStart(rand.Uint64); err != nil {
		return err
	}
	kind, err := n.directory().Data()
	if kind != "" {
		n.claims.held.Store(kind)
	}
	if err != nil {
		return err
	}
	point, err := n.directory().SafePoint()
	n.safePoint.Store(point)
	if err != nil {
		return err
	}
	return n.loadAccess()
}

// describe returns what the store reports about itself in addition to its metapb.Store.
func (n *Node) describe() registration.Store {
	self := registration.Store{Level: feature.Latest, Release: feature.Version, TTL: n.cfg.Storage.EnableTTL}
	self.Claims, _ = n.claims.wanted.Load().(registration.Data)
	n.starts.Describe(&self)
	n.found.describe(&self)
	self.SafePoint = n.safePoint.Load()
	self.Emptied, self.Full = n.emptying.emptied.Load(), n.emptying.full.Load()
	self.Members, self.Refusals = n.security.MemberNames(), n.grants.refusals.Recent(time.Now())
	self.CertificateEnds = n.security.Expiry().Announced(time.Now())
	self.Grants, _ = n.grants.fingerprint.Load().(string)
	self.FullIn, _ = n.emptying.fullIn.Load().(string)
	self.Reserves = n.reserving.reserves.Load()
	if n.store != nil { // otherwise the store is still registering
		self.Differences = consistency.Recent(n.store.Differences(), time.Now())
		self.Feeds = n.feeds.Clients()
	}
	return self
}

// hear handles the scheduler's answers to the registration and to each heartbeat of the store; c is nil from
// a scheduler of an earlier release. The store's own goroutine sends the heartbeats, so n.store is set when
// their answers arrive. The registration happens earlier.
func (n *Node) hear(c *registration.Cluster) {
	if c != nil {
		n.record.hear(c)
		n.hearSafePoint(c.TxnSafePoint) // before the gc worker learns that it may delete versions
		n.schedTime.Hear(c.Timestamp, monotonic())
		n.heard.Store(int64(monotonic()))
	}
	if c != nil {
		n.hearEmptying(c.Emptying)
		n.hearKeyspaces(c.Keyspaces)
		n.hearAccess(c)
		n.hearReserving(c)
	}
	changed := false
	if c != nil && c.Data != "" && c.Emptying == 0 {
		changed = n.holding() != c.Data
		n.holds(c.Data)
	}
	n.cluster.Store(c)
	if changed && n.server != nil {
		n.server.ForgetData()
	}
	switch {
	case n.store == nil:
	case c == nil:
		n.store.ClusterLevel(registration.Cluster{})
	default:
		n.store.ClusterLevel(*c)
	}
}

// register registers the store, and this start of its directory, with the scheduler.
func (n *Node) register(ctx context.Context, self *metapb.Store) error {
	var greeter *startingServer // needed because the holder's address may now be that of this store
	defer func() { greeter.leave(n) }()
	for {
		err := n.cp.PutStore(ctx, self)
		var held *registration.HeldError
		if !stderrors.As(err, &held) {
			if err != nil {
				return errors.Annotate(err, "cannot register with the scheduler")
			}
			n.adviseOnPredecessor()
			if n.cluster.Load() == nil {
				return nil // a scheduler of an earlier release does not read the number
			}
			return n.starts.Accepted()
		}
		if greeter == nil {
			greeter = n.serveStarting()
		}
		switch n.look(ctx, held.Holder) {
		case present:
			return errors.Annotatef(held,
				"store %d answers at %s: stop it first, or give this one a data directory and an address of its own; "+
					"the scheduler refuses this one", held.Holder.ID, held.Holder.Address)
		case absent:
			n.found.gone = append(n.found.gone, held.Holder)
			continue
		}
		// Keep the other holders: the scheduler may reject the store because of two holders, one after the other.
		if !slices.Contains(n.found.unreachable, held.Holder) {
			n.found.unreachable = append(n.found.unreachable, held.Holder)
			n.logger.Warn("waiting until the process that has this store's place is known to be gone: its address cannot be reached, and the scheduler heard of it a moment ago",
				zap.Stringer("process", held.Holder), zap.Error(held))
		}
		select {
		case <-ctx.Done():
			return errors.Annotatef(ctx.Err(), "waiting for the end of %s", held.Holder)
		case <-time.After(lookAgain):
		}
	}
}

// adviseOnPredecessor logs what to do about a store that had this store's address and may be lost. The
// scheduler replaces that store's replicas only after a waiting time, or when an administrator removes the
// store.
func (n *Node) adviseOnPredecessor() {
	for _, h := range slices.Concat(n.found.gone, n.found.unreachable) {
		if h.ID != n.ident.StoreId {
			n.logger.Warn(fmt.Sprintf("this address was that of store %d, which does not answer there any more. "+
				"If its data is lost, `shoal ctl store delete %d --force` replaces its replicas now; "+
				"if not, start it again at another address", h.ID, h.ID))
		}
	}
}

// found lists the holders that the store has looked for. One goroutine writes it before the store serves, and
// reads it.
type found struct{ gone, unreachable []registration.Holder }

func (f *found) describe(self *registration.Store) {
	self.Gone, self.Unreachable = f.gone, f.unreachable
}

// markStart raises the directory's progress, and saves its record of the cluster, at the interval of the
// store's heartbeats, until Close. It also watches that the directory exists.
func (n *Node) markStart(pins *files.Pins) {
	n.found = found{} // not needed after the registration
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	n.endMarks = func() { cancel(); running.Wait() }
	running.Go(func() { n.keepRecord(ctx) })
	running.Go(func() { n.watchDirectories(ctx, pins) })
	running.Go(func() {
		tick := time.NewTicker(n.cfg.Raftstore.StoreHeartbeatEvery())
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			err := n.starts.RaiseProgress()
			if err == nil {
				err = n.lookWhetherEmpty()
				n.checkReserved()
			}
			if err != nil {
				n.fault.report(err)
				return
			}
		}
	})
}

// reporting is the scheduler client that the raftstore uses.
type reporting struct {
	ControlPlane
	n *Node
}

// StoreHeartbeat implements raftstore.Scheduler. The store stops if another process has taken over its id.
func (r reporting) StoreHeartbeat(ctx context.Context, stats *pdpb.StoreStats) error {
	err := r.ControlPlane.StoreHeartbeat(ctx, stats)
	var held *registration.HeldError
	if stderrors.As(err, &held) {
		r.n.server.Drain()
		r.n.store.Retire(err)
	}
	return err
}
