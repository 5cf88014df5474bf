package raftstore

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/registration"
)

// TestAWorkerThatHangsIsNamed blocks the log writer in the middle of a batch, on a clock that the test
// controls.
func TestAWorkerThatHangsIsNamed(t *testing.T) {
	var now atomic.Int64
	now.Store(int64(time.Hour))
	hanging, release := make(chan struct{}), make(chan struct{})
	s := &Store{
		Router: newRouter(1, 1, Limits{}), logQueue: newMailbox[machine.LogWrite](0),
		opts: Options{
			Clock: func() machine.Instant { return machine.Instant(now.Load()) }, Logger: zap.NewNop(),
			Metrics: NewMetrics(prometheus.NewRegistry()),
			Disk:    &Disk{RaftLog: logstore.New(memdb.New())},
			Transport: TransportFunc(func([]*raft_serverpb.RaftMessage) {
				hanging <- struct{}{}
				<-release
			}),
		},
	}
	writer := s.watched(s.newWatchdog("log writer"), &logWriter{s: s})
	s.writerStop.goRun(func(done <-chan struct{}) { serve(done, s.logQueue.wake, writer, true) })
	defer s.writerStop.stop()
	letGo := sync.OnceFunc(func() { close(release) })
	defer letGo()
	now.Add(int64(time.Hour))
	require.NoError(t, s.Stuck(time.Second), "a worker without work is well")

	s.enqueueWrites([]machine.LogWrite{{
		Update: logstore.Update{RegionID: 1, State: &raft_serverpb.RaftLocalState{}}, After: []*raft_serverpb.RaftMessage{{}},
	}})
	<-hanging
	now.Add(int64(5 * time.Second))
	require.NoError(t, s.Stuck(10*time.Second))
	now.Add(int64(6 * time.Second))
	require.ErrorContains(t, s.Stuck(10*time.Second), "the log writer has been at one piece of work for 11s")
	letGo()
	require.Eventually(t, func() bool { return s.Stuck(10*time.Second) == nil }, time.Minute, time.Millisecond)
}

// A worker that hangs stalls the store, although the other workers continue.
func TestTheSlowestApplyWorkerCounts(t *testing.T) {
	s := &Store{writing: new(watchdog)}
	for range 3 {
		s.applying = append(s.applying, s.newWatchdog(registration.ApplyWorker))
	}
	require.Zero(t, s.tick().Applying)
	s.applying[1].begin(5)
	s.applying[2].begin(7)
	require.EqualValues(t, 5, s.tick().Applying)
	s.applying[1].count(9)
	require.EqualValues(t, 7, s.tick().Applying)
	require.Equal(t, []time.Duration{0, 4, 0}, s.BusyTimes()[registration.ApplyWorker])
}
