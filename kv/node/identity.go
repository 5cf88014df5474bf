package node

import (
	"context"
	stderrors "errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// A store serves only after the scheduler has accepted this start of its data directory, and only while this
// start is the latest accepted one; scheduler/cluster explains why. The steps, in order:
//
//	begin     writes a number for this start to disk
//	register  is rejected while another process has the ID or the address: look for that process (presence.go),
//	          then try again
//	progress  raises the directory's progress at intervals, so that an older copy of the directory can be
//	          recognised
//	replaced  a heartbeat's answer reports that another process has the ID: stop at once

// lookAgain is the delay between two attempts to reach a holder (the process that has the ID or the address)
// that does not answer.
const lookAgain = time.Second

// identity is who a store is: its IDs, and the number of this start of its data directory.
type identity struct {
	*raft_serverpb.StoreIdent
	starts *datadir.Starts
	// security protects the connections with clients, stores and the status server.
	security rpc.Security
	logger   *zap.Logger
	// gone and unreachable are the holders that the store has looked for. Only the registration uses them.
	gone, unreachable []registration.Holder
	// stopStarting ends the server that answered during the registration; nil if there was none.
	stopStarting func()
}

// identify reads or creates the store's IDs. A store of another cluster does not start. It reports itself to
// the scheduler first, whose health would otherwise advise to begin an empty cluster.
func (n *Node) identify(ctx context.Context) (err error) {
	n.identity.StoreIdent, err = n.engines.directory().Identity(ctx, n.cp, n.layout())
	var other *datadir.OtherClusterError
	if stderrors.As(err, &other) {
		n.cp.Introduce(ctx, registration.Seeker{ClusterID: other.Own, StoreID: other.StoreID})
	}
	return err
}

// describe adds the store's starts, and the holders that it has looked for, to its description.
func (id *identity) describe(self *registration.Store) {
	id.starts.Describe(self)
	self.Gone, self.Unreachable = id.gone, id.unreachable
}

// register calls putStore until the scheduler accepts this start of the store, or another process turns out
// to have its place. Meanwhile it may answer on the store's listener, with the limits of its port.
func (id *identity) register(ctx context.Context, putStore func() error, l net.Listener, port rpc.Limits) error {
	var greeter *startingServer // needed because the holder's address may now be that of this store
	defer func() { greeter.leave(id) }()
	for {
		err := putStore()
		var held *registration.HeldError
		if !stderrors.As(err, &held) {
			if err != nil {
				return errors.Annotate(err, "cannot register with the scheduler")
			}
			id.adviseOnPredecessor()
			return nil
		}
		if greeter == nil {
			greeter = id.serveStarting(l, port)
		}
		switch id.look(ctx, held.Holder) {
		case present:
			return errors.Annotatef(held,
				"store %d answers at %s: stop it first, or give this one a data directory and an address of its own; "+
					"the scheduler refuses this one", held.Holder.ID, held.Holder.Address)
		case absent:
			id.gone = append(id.gone, held.Holder)
			continue
		}
		// Keep the other holders: the scheduler may reject the store because of two holders, one after the other.
		if !slices.Contains(id.unreachable, held.Holder) {
			id.unreachable = append(id.unreachable, held.Holder)
			id.logger.Warn("waiting until the process that has this store's place is known to be gone: its address cannot be reached, and the scheduler heard of it a moment ago",
				zap.Stringer("process", held.Holder), zap.Error(held))
		}
		select {
		case <-ctx.Done():
			return errors.Annotatef(ctx.Err(), "waiting for the end of %s", held.Holder)
		case <-time.After(lookAgain):
		}
	}
}

// adviseOnPredecessor logs what to do about a store that had this store's address and may be lost.
func (id *identity) adviseOnPredecessor() {
	for _, h := range slices.Concat(id.gone, id.unreachable) {
		if h.ID != id.StoreId {
			id.logger.Warn(fmt.Sprintf("this address was that of store %d, which does not answer there any more. "+
				"If this store has joined with an empty directory, the scheduler rebuilds the replicas of store %d now. "+
				"If their data still exists, start that store again", h.ID, h.ID))
		}
	}
}
