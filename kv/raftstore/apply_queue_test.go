package raftstore

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/region"
)

// Whatever the workers' timing, work begins only after all earlier work of its region. A barrier begins only
// after all earlier work, and ends before later work begins. No work waits without a wake-up.
func TestTheOrderOfApplying(t *testing.T) {
	const workers, regions = 3, 7
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		q := newApplyQueue(workers, func(id uint64) int { return int(id % workers) })
		var all []apply.Work // PeerID is the index in this list
		var taken [workers][]apply.Work
		done := map[uint64]bool{}
		for len(all) < 100 || len(done) < len(all) {
			switch w := random.IntN(workers); {
			case len(all) < 100 && random.IntN(3) == 0:
				task := apply.Work{RegionID: random.Uint64N(regions), PeerID: uint64(len(all)), Log: apply.KeepLog}
				if random.IntN(10) == 0 {
					task.Log, task.Yield = 0, true
				}
				all = append(all, task)
				require.True(t, q.put([]apply.Work{task}))
			case len(taken[w]) > 0:
				task := taken[w][0]
				for _, earlier := range all[:task.PeerID] {
					if earlier.RegionID == task.RegionID || earlier.Yield || task.Yield {
						require.True(t, done[earlier.PeerID], "seed %d", seed)
					}
				}
				done[task.PeerID] = true
				if taken[w] = taken[w][1:]; len(taken[w]) == 0 {
					q.finish(w)
					taken[w] = q.take(w, nil)
				}
			case len(q.lanes[w].wake) > 0:
				<-q.lanes[w].wake
				taken[w] = q.take(w, nil)
			default:
				require.False(t, q.waiting(w), "seed %d", seed)
			}
		}
	}
}

// applying is a store with only apply workers. Each region has a worker of its own.
type applying struct {
	*Store
	data *memdb.DB
	// release lets the batch of region 0 end.
	release chan struct{}
}

func startApplying() applying {
	a := applying{data: memdb.New(), release: make(chan struct{})}
	a.Store = &Store{
		Router: newRouter(1, 1, Limits{}), fatal: make(chan error, 1), apply: apply.New(1, nil),
		applyQueue: newApplyQueue(2, func(id uint64) int { return int(id) }),
		opts: Options{
			Disk: &Disk{Data: a.data}, Logger: zap.NewNop(), Metrics: NewMetrics(prometheus.NewRegistry()),
			Clock: func() machine.Instant { return 1 },
		},
	}
	for id := range uint64(2) {
		a.applying = append(a.applying, new(watchdog))
		r := &metapb.Region{Id: id, RegionEpoch: new(metapb.RegionEpoch)}
		a.apply.Restore(r, 1, apply.State(logstore.EntryID{}, logstore.EntryID{}), nil, nil)
	}
	a.opts.Watch.Apply = func(tasks []apply.Work, _ *apply.Effects) {
		if len(tasks) > 0 && tasks[0].RegionID == 0 {
			<-a.release
		}
	}
	a.applyStop.goRun(a.runApplyWorkers)
	return a
}

// write submits an entry, and returns the channel for its answer.
func (a applying) write(regionID, index uint64) chan error {
	answer := make(chan error, 1)
	a.enqueueApply([]apply.Work{{
		RegionID: regionID, PeerID: 1,
		Entries: []eraftpb.Entry{{Index: index, Data: entry.Encode(entry.Part{Kind: entry.Write})}},
		Waiting: []apply.Waiting{{
			EntryID: logstore.EntryID{Index: index}, Done: []func(error){func(err error) { answer <- err }},
		}},
	}})
	synctest.Wait()
	return answer
}

func TestOnlyABarrierWaitsForAnotherWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startApplying()
		slow := a.write(0, 1)
		require.NoError(t, <-a.write(1, 1))
		a.enqueueApply([]apply.Work{{RegionID: 1, ClearMarker: true}})
		behind := a.write(1, 2)
		require.Empty(t, behind)
		go a.applyStop.stop() // it applies what remains
		synctest.Wait()
		close(a.release)
		require.NoError(t, <-slow)
		require.NoError(t, <-behind)
	})
}

// S12: the callers of all workers are answered when one of them fails.
func TestAFailedApplyWorkerAnswersForTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startApplying()
		defer a.applyStop.stop()
		committed, queued := a.write(0, 1), a.write(0, 2)
		a.data.FailWrites(errors.New("no space left on device"))
		require.ErrorIs(t, <-a.write(1, 1), region.ErrUndetermined)
		require.ErrorIs(t, <-queued, region.ErrUndetermined)
		close(a.release)
		require.NoError(t, <-committed)
	})
}
