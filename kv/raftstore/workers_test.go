package raftstore

import (
	"context"
	"errors"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/region"
)

// S12: when the data engine has failed, every caller is answered, also those whose work arrives during the
// failed batch or later.
func TestTasksBehindAFailedBatchAreAnswered(t *testing.T) {
	state := memdb.New()
	state.FailWrites(errors.New("no space left on device"))
	s := &Store{
		Router: newRouter(1, 1, Limits{}), fatal: make(chan error, 1),
		applyQueue: newApplyQueue(1, nil), apply: machine.NewApplyMachine(1, machine.StoreState{}),
		opts: Options{
			Disk: &Disk{Data: state}, Logger: zap.NewNop(), Metrics: NewMetrics(prometheus.NewRegistry()),
			Transport: TransportFunc(nil),
		},
	}
	var answers []error
	force := func() {
		s.sinks().Apply([]apply.Work{{RegionID: 1, Recover: &apply.RecoverRequest{
			Done: func(err error) {
				require.Nil(t, s.View(1), "a read could miss the write")
				answers = append(answers, err)
			},
		}}})
	}
	s.opts.Watch.Apply = func([]apply.Work, *apply.Effects) { force() }
	s.enqueueApply([]apply.Work{{RegionID: 1, ClearMarker: true}})
	s.publish(&machine.RegionView{Region: &metapb.Region{Id: 1}})
	require.NotNil(t, s.View(1))
	w := s.newApplyWorker(0)
	require.False(t, w.step())
	require.ErrorContains(t, <-s.fatal, "no space left on device")
	require.Equal(t, []error{region.ErrUndetermined}, answers)
	force()
	require.Equal(t, []error{region.ErrUndetermined, region.ErrUndetermined}, answers)
	w.close()
}

// S19: a store that must end, because its data is an older copy or another process has its place, gives no
// vote and acknowledges no entry until its owner closes it.
func TestAnEndedStorePromisesNothing(t *testing.T) {
	sent := 0
	s := &Store{
		Router: newRouter(1, 1, Limits{}), logQueue: newMailbox[machine.LogWrite](0), fatal: make(chan error, 1),
		opts: Options{
			Disk: &Disk{RaftLog: logstore.New(memdb.New())}, Logger: zap.NewNop(), Metrics: NewMetrics(prometheus.NewRegistry()),
			Transport: TransportFunc(func(m []*raft_serverpb.RaftMessage) { sent += len(m) }),
		},
	}
	w := &logWriter{s: s}
	vote := machine.LogWrite{
		Update: logstore.Update{RegionID: 1, State: &raft_serverpb.RaftLocalState{}}, After: []*raft_serverpb.RaftMessage{{}},
	}
	s.enqueueWrites([]machine.LogWrite{vote})
	require.True(t, w.step())
	require.Equal(t, 1, sent)
	s.fail(&machine.OlderCopyError{})
	s.enqueueWrites([]machine.LogWrite{vote})
	require.False(t, w.step())
	require.Equal(t, 1, sent)
}

// syncs counts the syncs of an engine.
type syncs struct {
	engine.Engine
	n int
}

func (e *syncs) Sync() error {
	e.n++
	return e.Engine.Sync()
}

// One sync answers all regions that wait for one, so that a store with many regions still reads its old log
// in time.
func TestRegionsShareASync(t *testing.T) {
	state := &syncs{Engine: memdb.New()}
	s := &Store{
		Router: newRouter(1, 1, Limits{}), fatal: make(chan error, 1), quick: newMailbox[machine.Job](0),
		opts: Options{
			Disk: &Disk{RaftLog: logstore.New(memdb.New()), Data: state}, Logger: zap.NewNop(),
			Metrics: NewMetrics(prometheus.NewRegistry()), Transport: TransportFunc(nil),
		},
	}
	read := machine.ReadLog{RegionID: 9, Lo: 6, Hi: 7}
	s.quick.put(machine.SyncState{RegionID: 1, CompactTo: 8}, machine.SyncState{RegionID: 2, CompactTo: 9}, read,
		machine.SyncState{RegionID: 3, CompactTo: 7})
	w := &jobWorker{s: s, queue: s.quick}
	require.True(t, w.step())
	require.Equal(t, 1, state.n)
	require.Equal(t, []machine.Mail{
		machine.StateSynced{RegionID: 1, CompactTo: 8},
		machine.StateSynced{RegionID: 2, CompactTo: 9},
		machine.StateSynced{RegionID: 3, CompactTo: 7},
	}, s.raft[0].take(nil))
	require.Equal(t, []machine.Job{read}, w.tasks)
}

func TestAnUrgentMeasurementEndsWithTheStore(t *testing.T) {
	running, stop := context.WithCancel(t.Context())
	pace := (&Store{hashThrottle: newThrottle(running, 1)}).paceOf(machine.MeasureRegion{})
	require.NoError(t, pace(1<<30))
	stop()
	require.ErrorIs(t, pace(1), context.Canceled)
}

// The counts of many raft workers neither take the places of hashes, nor make them wait for more than one.
func TestCountsDoNotCrowdOutHashes(t *testing.T) {
	state := memdb.New()
	s := &Store{
		Router: newRouter(1, 1, Limits{}), hashThrottle: newThrottle(t.Context(), 0),
		background: newMailbox[machine.Job](maxHashes), counts: newMailbox[machine.Job](0),
		opts: Options{Disk: &Disk{Data: state}, Logger: zap.NewNop()},
	}
	r := &metapb.Region{Id: 1}
	for range 2 * maxHashes {
		s.enqueueJob(machine.MeasureRegion{RegionID: 1, Region: r, Background: true})
	}
	w := &jobWorker{s: s, queue: s.background, counts: s.counts}
	require.True(t, w.step())
	s.enqueueHash(&apply.ComputeHash{RegionID: 1, Region: r, Snapshot: state.NewSnapshot()})
	require.True(t, w.step())
	mail := s.raft[0].take(nil)
	require.IsType(t, machine.HashComputed{}, mail[len(mail)-1])
	require.True(t, w.waiting())
}
