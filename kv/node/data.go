package node

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// claims ensures that a store serves only the kind of data that its cluster holds. The first write to the
// cluster determines the kind. So before this store serves its own first write, it registers again and claims
// the kind of that write. The scheduler's answer names the kind that the cluster holds.
type claims struct {
	mu     sync.Mutex // held during a claim
	wanted atomic.Value
	// held is the cluster's kind of data, once it is known. It is also on the store's own disk, because a
	// scheduler of an earlier release, which may lead again during an upgrade, does not know it.
	held atomic.Value
}

// holding returns the cluster's kind of data; empty if it is not known.
func (n *Node) holding() registration.Data {
	kind, _ := n.claims.held.Load().(registration.Data)
	return kind
}

// holds durably records the cluster's kind of data, before the store serves any of it.
func (n *Node) holds(kind registration.Data) {
	if n.holding() == kind {
		return
	}
	if err := n.engines.directory().SetData(kind); err != nil {
		n.engines.fault.report(err)
		return
	}
	n.claims.held.Store(kind)
}

// serves returns an error if the store may not serve requests for this kind of data. held is the kind that
// the cluster holds, and empty if it can still change. A write claims the kind for a cluster that has none
// yet. A read finds nothing in such a cluster, and claims nothing.
func (n *Node) serves(ctx context.Context, kind registration.Data, write bool) (held registration.Data, err error) {
	n.claims.mu.Lock()
	defer n.claims.mu.Unlock()
	// hear records the kind before it stores the answer, so the two may differ for a moment.
	told := n.scheduler.cluster.Load()
	if n.emptying.number.Load() != 0 || told != nil && told.Emptying != 0 {
		return "", errEmptying
	}
	if told != nil && told.Reserving != 0 && kind == registration.KeyspaceData {
		return "", errReserving
	}
	holds := n.holding()
	if told != nil && told.Data == "" && (holds == "" || holds.Serves(kind)) {
		if !write {
			return "", nil
		}
		n.claims.wanted.Store(kind)
		if err := n.cp.PutStore(ctx, n.self()); err != nil {
			return "", errors.Annotatef(err, "cannot begin to keep %s data", kind)
		}
		holds = n.holding()
	}
	if holds == "" && told != nil {
		holds = told.Data
	}
	if holds == "" {
		holds = registration.RawData // as in all clusters whose scheduler is of a release without kinds
	}
	if !holds.Serves(kind) {
		return holds, &OtherDataError{Wanted: kind, Holds: holds}
	}
	return holds, nil
}

// errReserving makes a client of API version 2 try again, because the store may not know yet that the cluster
// has keyspaces now.
var errReserving = &region.ServerIsBusyError{Reason: "this cluster is about to have keyspaces"}

// claimKeyspaces makes an unused cluster one with keyspaces if storage.api-version requests that. The store
// also starts if the cluster holds other data: that cannot be changed by a setting of one store.
func (n *Node) claimKeyspaces(ctx context.Context) {
	if n.cfg.Storage.APIVersion != 2 {
		return
	}
	if _, err := n.serves(ctx, registration.KeyspaceData, true); err != nil {
		n.logger.Warn("storage.api-version = 2 has no effect", zap.Error(err))
	}
}

// OtherDataError rejects a request for data of a kind that the cluster does not hold.
type OtherDataError struct{ Wanted, Holds registration.Data }

func (e *OtherDataError) Error() string {
	return "this cluster holds " + string(e.Holds) + " data, and a cluster holds one kind: use another cluster for " +
		string(e.Wanted) + " requests"
}
