package server

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

const (
	// sweepCallBy limits one request to a store, and sweepRetry is the pause after a failed one.
	sweepCallBy = 30 * time.Second
	sweepRetry  = 200 * time.Millisecond
	// resolvedTimeout limits the wait for the stores' resolved ranges.
	resolvedTimeout = 10 * time.Second
	// sweepTimeout is how long a sweep continues without progress before it ends with the error.
	sweepTimeout = 5 * time.Minute
	// maxSweeps is the number of sweeps that run at the same time.
	maxSweeps = 8
)

// endOldLocks removes the locks of the transactions that began below a timestamp. It returns the number of
// these transactions. The first sweep that fails ends the others.
func (t *term) endOldLocks(ctx context.Context, point uint64) (int, error) {
	stores := new(rpc.Conns[string])
	defer stores.Close()
	resolved := t.resolvedRanges(ctx, point, stores)
	sweeps, err := gc.NewSweeps(point, resolved, t.cutsOf(gc.Unresolved(resolved)))
	if err != nil {
		return 0, err
	}
	var mu sync.Mutex
	obstacles := make([]error, len(sweeps)) // why each sweep waits
	running, ctx := errgroup.WithContext(ctx)
	for i, s := range sweeps {
		waits := func(why error) {
			mu.Lock()
			defer mu.Unlock()
			obstacles[i] = why
			t.gcWaits(cmp.Or(obstacles...))
		}
		running.Go(func() error { return t.sweep(ctx, s, stores, waits) })
	}
	err = running.Wait()
	return sweeps.Ended(), err
}

// cutsOf returns the keys that divide the unresolved ranges into at most maxSweeps parts, each with about the
// same number of regions.
func (t *term) cutsOf(unresolved []keyrange.Range) (cuts [][]byte) {
	regions := read(t, func(p *cluster.Cluster) []*cluster.Region {
		list, _ := p.ScanRanges(unresolved, 0) // a sweep also visits the keys whose region is unknown
		return list
	})
	parts := min(len(regions), maxSweeps)
	for i := 1; i < parts; i++ {
		cuts = append(cuts, regions[i*len(regions)/parts].Meta.StartKey)
	}
	return cuts
}

// sweep runs one sweep to its end. It calls waits with the error of each request that it will repeat, and
// with nil after progress.
func (t *term) sweep(ctx context.Context, s *gc.Sweep, stores *rpc.Conns[string], waits func(why error)) error {
	done, progress := 0, time.Now()
	for s.Next() != nil {
		resp, region, err := t.askLeader(ctx, s.Next(), stores)
		if err == nil {
			if err = s.Answer(resp, region.GetEndKey()); err != nil {
				return err
			}
			if s.Done() > done {
				done, progress = s.Done(), time.Now()
				waits(nil)
			}
			continue
		}
		if time.Since(progress) > sweepTimeout {
			return err
		}
		waits(err)
		if !wait.Sleep(ctx, sweepRetry) {
			return ctx.Err()
		}
		s.Again()
	}
	return nil
}

// resolvedRanges asks all stores at once for the ranges without locks below a timestamp. If a store does not
// answer, the sweep visits its regions.
func (t *term) resolvedRanges(ctx context.Context, point uint64, conns *rpc.Conns[string]) []keyrange.Range {
	ctx, cancel := context.WithTimeout(ctx, resolvedTimeout)
	defer cancel()
	stores := t.storesWithLeaders()
	answers := make([][]keyrange.Range, len(stores))
	var asking sync.WaitGroup
	for i, store := range stores {
		asking.Go(func() {
			conn, err := conns.Get(store.Meta.Address, t.security.Dial)
			if err == nil {
				answers[i], err = gc.ResolvedRanges(ctx, conn, t.clusterID, point)
			}
			if err != nil {
				t.log.Debug("gc searches all regions of a store for locks", zap.Uint64("store", store.ID()), zap.Error(err))
			}
		})
	}
	asking.Wait()
	return slices.Concat(answers...)
}

// storesWithLeaders omits the stores that are gone, for which each run would otherwise wait.
func (t *term) storesWithLeaders() []*cluster.Store {
	return read(t, func(p *cluster.Cluster) []*cluster.Store {
		return slices.DeleteFunc(slices.Clone(p.Stores()), func(s *cluster.Store) bool {
			return p.Tally(s.ID()).Leaders == 0
		})
	})
}

// gcWaits records why a run cannot continue at present; nil means that it continues.
func (t *term) gcWaits(why error) {
	_, _ = t.sequencer.propose(func(machine.Now) (*machine.Save, error) { // it cannot fail
		t.machine.GCWaits(why)
		return nil, nil
	})
}

// askLeader sends a request to the leader of the region with its key, as far as the scheduler knows it. After
// an error the region may have another leader or range.
func (t *term) askLeader(ctx context.Context, q *gc.Request, stores *rpc.Conns[string]) (
	gc.Response, *metapb.Region, error,
) {
	var region *metapb.Region
	var leader *metapb.Peer
	address := ""
	t.Read(func(m *machine.Term) {
		if r := m.Cluster.RegionOf(q.Key); r != nil {
			region, leader = r.Meta, r.Leader
			if s := m.Cluster.Store(leader.GetStoreId()); s != nil {
				address = s.Meta.Address
			}
		}
	})
	if address == "" {
		return nil, nil, errors.Errorf("no leader is known for the region with the %v", userdata.Key(q.Key))
	}
	conn, err := stores.Get(address, t.security.Dial)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, sweepCallBy)
	defer cancel()
	resp, err := q.Send(ctx, tikvpb.NewTikvClient(conn),
		&kvrpcpb.Context{RegionId: region.Id, RegionEpoch: region.RegionEpoch, Peer: leader})
	if code := status.Code(errors.Cause(err)); code == codes.Unavailable || code == codes.DeadlineExceeded {
		// The cause alone can mislead: a store that hangs fails the TLS handshake.
		return nil, nil, errors.Annotatef(err, "store %d at %s does not answer", leader.StoreId, address)
	}
	if err != nil {
		return nil, nil, errors.Annotatef(err, "store %d at %s, region %d", leader.StoreId, address, region.Id)
	}
	if refusal := resp.GetRegionError(); refusal != nil {
		return nil, nil, errors.Errorf("store %d, region %d: %s", leader.StoreId, region.Id, refusal.Message)
	}
	return resp, region, nil
}
