package raftstore

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// heartbeatLog records the region and the term of each heartbeat.
type heartbeatLog struct {
	Scheduler
	got [][2]uint64
}

func (l *heartbeatLog) RegionHeartbeat(hb *pdpb.RegionHeartbeatRequest) {
	l.got = append(l.got, [2]uint64{hb.Region.Id, hb.Term})
}

func TestAHeartbeatWaitsForOneEstimateAtMost(t *testing.T) {
	var log heartbeatLog
	s := &Store{
		Router: newRouter(1, 1, Limits{}), reports: newMailbox[machine.SchedulerCall](0),
		opts: Options{Disk: &Disk{Data: memdb.New()}, Metrics: NewMetrics(prometheus.NewRegistry()), Scheduler: &log},
	}
	report := func(id, term uint64, known bool) {
		s.reports.put(machine.RegionHeartbeat{Region: &metapb.Region{Id: id}, Leader: &metapb.Peer{}, Term: term, Known: known})
	}
	w := newReporter(s)
	for id := range uint64(4) {
		report(1+id, 1, false)
	}
	require.True(t, w.step())
	report(5, 1, true)
	report(2, 2, true)
	report(3, 2, false)
	for w.waiting() {
		require.True(t, w.step())
	}
	require.Equal(t, [][2]uint64{{1, 1}, {5, 1}, {2, 2}, {3, 2}, {4, 1}}, log.got, "no older heartbeat follows a newer one")
	require.Empty(t, w.unsized)
}
