package server

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

// A term raises an old cluster to feature.Oldest, and then stores write what older builds cannot read. So a
// scheduler ends instead, while a process of such a build runs. An old process that is down or out of reach
// is not found. It is refused later: a store when it registers or reports, a scheduler when it wants to lead.

// askOldStoreBy is the timeout of the question whether a store serves.
const askOldStoreBy = 2 * time.Second

// oldProcessError names a running process of a level below feature.Oldest.
type oldProcessError struct{ process string }

func (e *oldProcessError) Error() string {
	return fmt.Sprintf("%s runs a release before 0.7.0, and this release cannot run beside it: %s", e.process,
		feature.UpgradeAdvice)
}

// checkScheduler returns an error if an old scheduler answers at one of the URLs.
func (s *Server) checkScheduler(ctx context.Context, urls []string) error {
	if status := s.api.AskStatus(ctx, urls); status != nil && status.FeatureLevel < feature.Oldest {
		return &oldProcessError{"the scheduler at " + strings.Join(urls, ",")}
	}
	return nil
}

// checkMembers returns an error if another member of the group is old.
func (s *Server) checkMembers(ctx context.Context, node *meta.Member) error {
	var asking errgroup.Group
	for _, m := range node.Members() {
		if m.ID != node.Self().ID {
			asking.Go(func() error { return s.checkScheduler(ctx, m.ClientURLs) })
		}
	}
	return asking.Wait()
}

// checkOldStores returns an error if one of the stores serves. A store of this build does not serve before
// it has registered, which needs the term.
func (t *term) checkOldStores(ctx context.Context, old []*metapb.Store) error {
	var asking errgroup.Group
	for _, store := range old {
		asking.Go(func() error {
			if t.serves(ctx, store) {
				return &oldProcessError{fmt.Sprintf("store %d at %s", store.Id, store.Address)}
			}
			return nil
		})
	}
	if err := asking.Wait(); err != nil {
		return err
	}
	for _, store := range old {
		t.log.Warn("the cluster leaves the releases before 0.7.0 for good; this store did not answer, and must start with "+
			"0.7.0 or later", zap.Uint64("store", store.Id), zap.String("address", store.Address))
	}
	return nil
}

// serves reports whether a store answers at its address. Every release names its own ID when it refuses a
// read that is meant for another store. It may first check the kind of data, so both kinds are tried.
func (t *term) serves(ctx context.Context, store *metapb.Store) bool {
	ctx, cancel := context.WithTimeout(ctx, askOldStoreBy)
	defer cancel()
	conn, err := t.security.Dial(store.Address)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }() // only reads
	namesItself := func(e *errorpb.Error) bool { return e.GetStoreNotMatch().GetActualStoreId() == store.Id }
	client, key := tikvpb.NewTikvClient(conn), []byte("k")
	to := &kvrpcpb.Context{ClusterId: t.clusterID, RegionId: math.MaxUint64, Peer: &metapb.Peer{StoreId: math.MaxUint64}}
	raw, err := client.RawGet(ctx, &kvrpcpb.RawGetRequest{Context: to, Key: key})
	if err == nil && namesItself(raw.RegionError) {
		return true
	}
	txn, err := client.KvGet(ctx, &kvrpcpb.GetRequest{Context: to, Key: key, Version: math.MaxUint64})
	return err == nil && namesItself(txn.RegionError)
}
