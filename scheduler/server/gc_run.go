package server

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

const (
	// sweepCallBy limits one request to a store, and sweepRetry is the pause after a failed one.
	sweepCallBy = 30 * time.Second
	sweepRetry  = 200 * time.Millisecond
	// resolvedTimeout limits the wait for the stores' resolved ranges.
	resolvedTimeout = 10 * time.Second
	// sweepTimeout is how long a run continues without progress before it ends with the error.
	sweepTimeout = 5 * time.Minute
)

// runGC runs gc as the machine decides, until the leadership is lost.
func (t *term) runGC(ctx context.Context, lost <-chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	t.running.Go(func() { <-lost; cancel() }) // ends a waiting request
	tick := time.NewTicker(machine.GCEvery)
	defer tick.Stop()
	for {
		select {
		case <-lost:
			return
		case <-tick.C:
		}
		// Safe points and ages are measured from the latest timestamp, which must advance while no client requests
		// one.
		if _, err := t.timestamp(1); err != nil {
			continue
		}
		if err := t.advanceGC(ctx); endsTerm(err) {
			return
		}
		var run machine.GCRun
		t.Read(func(m *machine.Term) { run = m.GCRun() })
		if run.Step != api.ResolveLocks {
			continue
		}
		began := time.Now()
		ended, err := t.endOldLocks(ctx, run.Point)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			t.log.Warn("old versions are not collected, because locks of old transactions remain", zap.Error(err))
		} else {
			t.log.Info("old versions may be deleted", zap.Uint64("safe-point", run.Point), zap.Int("ended-transactions", ended),
				zap.Duration("took", time.Since(began)))
		}
		err = t.sequencer.change(func(machine.Now) (*machine.Save, error) { return t.machine.EndGC(ended, err), nil })
		if err != nil {
			return // every failed write ends the term
		}
	}
}

// advanceGC calls the machine once, which may begin or advance a run.
func (t *term) advanceGC(ctx context.Context) error {
	if err := t.sequencer.change(t.machine.FollowClock); err != nil {
		return err
	}
	begins := false
	t.Read(func(m *machine.Term) { begins = m.GCDue(t.now()) })
	if begins {
		return t.moveSafePoints(ctx, (*machine.Term).AdvanceGC)
	}
	return t.sequencer.change(t.machine.AdvanceGC)
}

// tidbBy limits the time for reading TiDB's records.
const tidbBy = 3 * time.Second

// moveSafePoints performs a change that may move the txn safe point. It first reads TiDB's records of running
// transactions, which hold the safe point back.
func (t *term) moveSafePoints(ctx context.Context, f func(*machine.Term, machine.Now) (*machine.Save, error)) error {
	ctx, cancel := context.WithTimeout(ctx, tidbBy)
	defer cancel()
	records := make(map[string][]byte)
	err := t.store.Scan(ctx, api.TiDBTransactions, func(key string, value []byte) error {
		records[key] = value
		return nil
	})
	if err == nil {
		err = ctx.Err() // a caller that has left may have sent a newer change since
	}
	if err != nil {
		return err
	}
	return t.Change(func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		m.CalledBy(clientOf(ctx), records)
		return f(m, at)
	})
}

// endOldLocks removes the locks of the transactions that began below a timestamp. It returns the number of
// these transactions.
func (t *term) endOldLocks(ctx context.Context, point uint64) (int, error) {
	stores := new(rpc.Conns[string])
	defer stores.Close()
	s, err := gc.NewSweepExcept(point, t.resolvedRanges(ctx, point, stores))
	if err != nil {
		return 0, err
	}
	done, progress := 0, time.Now()
	for s.Next() != nil {
		resp, region, err := t.askLeader(ctx, s.Next(), stores)
		if err == nil {
			if err = s.Answer(resp, region.GetEndKey()); err != nil {
				return s.Ended(), err
			}
			if s.Done() > done {
				done, progress = s.Done(), time.Now()
				t.gcWaits(nil)
			}
			continue
		}
		if time.Since(progress) > sweepTimeout {
			return s.Ended(), err
		}
		t.gcWaits(err)
		if !wait.Sleep(ctx, sweepRetry) {
			return s.Ended(), ctx.Err()
		}
		s.Again()
	}
	return s.Ended(), nil
}

// resolvedRanges asks all stores at once for the ranges without locks below a timestamp. If a store does not
// answer, or runs an earlier release, the sweep visits its regions.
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
	if err != nil {
		return nil, nil, errors.Annotatef(err, "store %d at %s", leader.StoreId, address)
	}
	if refusal := resp.GetRegionError(); refusal != nil {
		return nil, nil, errors.Errorf("store %d, region %d: %s", leader.StoreId, region.Id, refusal.Message)
	}
	return resp, region, nil
}
