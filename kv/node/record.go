package node

import (
	"context"
	"encoding/json"
	"path/filepath"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/proto/registration"
)

// recordFile is the file in the data directory with the store's registration.Record. It is not in an engine,
// because it is needed when no scheduler is left, and then the store cannot start.
const recordFile = "CLUSTER"

// savedCluster is what the store knows of its cluster. It is saved so that a scheduler group that has lost
// its data can be restored from it.
type savedCluster struct {
	mu         sync.Mutex
	answer     registration.Cluster
	answeredAt int64
	stores     []*metapb.Store
}

func (r *savedCluster) hear(c *registration.Cluster) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answer, r.answeredAt = *c, time.Now().Unix()
}

// clusterRecord returns the present record.
func (n *Node) clusterRecord() registration.Record {
	r := &n.saved
	r.mu.Lock()
	defer r.mu.Unlock()
	return registration.Record{
		ClusterID: n.identity.ClusterId, StoreID: n.identity.StoreId,
		Self: n.describe(), Heard: r.answer, HeardAt: r.answeredAt,
		Stores: r.stores,
	}
}

// keepRecord saves the record at the interval of the store's heartbeats, if the scheduler has answered since
// the last time, until ctx ends.
func (n *Node) keepRecord(ctx context.Context) {
	tick := time.NewTicker(n.cfg.Raftstore.StoreHeartbeatEvery())
	defer tick.Stop()
	saved := int64(0)
	for {
		if stores, err := n.cp.GetAllStores(ctx); err == nil {
			n.saved.mu.Lock()
			n.saved.stores = stores
			n.saved.mu.Unlock()
		}
		if now := n.clusterRecord(); now.HeardAt != saved && len(now.Stores) > 0 && n.cfg.Storage.Engine != config.EngineMem {
			if err := saveRecord(n.cfg.Storage.DataDir, now); err != nil {
				n.logger.Warn("the schedulers could not be recovered from this store", zap.Error(err))
			}
			saved = now.HeardAt
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func saveRecord(dir string, r registration.Record) error {
	// The file is not encrypted. These reports may have users' keys, and a recovery needs none of them.
	r.Self.Differences, r.Self.Feeds, r.Self.Refusals, r.Self.FullIn = nil, nil, nil, ""
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return errors.WithStack(err)
	}
	name := filepath.Join(dir, recordFile)
	return errors.Annotatef(files.Write(name, append(text, '\n'), 0o600), "write %s", name)
}
