package server

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
)

func TestActivity(t *testing.T) {
	s := &Server{metrics: newMetrics(), usage: usage.NewRecorder(time.Now())}
	s.metrics.done(rawGet, 3, 70*time.Microsecond, request.Failure{})
	s.metrics.done(kvGet, 2, 100*time.Microsecond, request.Failure{Region: &errorpb.Error{}})
	s.metrics.done(rawPut, 5000, time.Millisecond, request.Failure{Region: &errorpb.Error{}})
	s.metrics.done(rawPut, 4, time.Second, request.Failure{Region: &errorpb.Error{}})
	s.metrics.done(kvCommit, 1, time.Minute, request.Failure{Text: "failed"})
	s.slow.latest.add(registration.SlowRequest{Region: 1})
	a := s.Activity()
	require.Equal(t, registration.Histogram{1: 3}, a.Reads, "quick rejections are no requests")
	require.Equal(t, registration.Histogram{15: 4, registration.Buckets - 1: 1}, a.Writes, "slow ones are")
	require.Equal(t, [2]uint64{1, 5006}, [2]uint64{a.Failed, a.Retried})
	require.EqualValues(t, 1, a.Slow[0].Region)
}

func TestBusiestClientsAreThoseSinceTheLastReport(t *testing.T) {
	var last lastUsage
	report := func(seconds float64, old, young uint64) []registration.ClientRate {
		return busiestClients(last.until(usage.Report{Seconds: seconds, Clients: []usage.Total{
			{Client: usage.Client{Address: "old"}, Amount: usage.Amount{Reads: old}},
			{Client: usage.Client{Address: "young"}, Amount: usage.Amount{Reads: young}},
		}}))
	}
	require.Len(t, report(10, 9000, 0), 1)
	list := report(20, 9010, 500)
	require.Equal(t, "young", list[0].Address)
	require.Equal(t, [2]float64{50, 1}, [2]float64{list[0].Reads, list[1].Reads})
}

func TestBusiestPrefixesAreThoseSinceTheLastReport(t *testing.T) {
	began := time.Unix(0, 0)
	var last lastUsage
	recorder := usage.NewRecorder(began)
	report := func(second int, keys ...string) []registration.PrefixRate {
		now := began.Add(time.Duration(second) * time.Second)
		for range 10 {
			for _, key := range keys {
				recorder.Add(now, usage.Client{}, usage.Amount{Reads: 100}, []byte(key), keyspace.V1)
			}
		}
		return busiestPrefixes(last.until(recorder.Report(now)))
	}
	require.Len(t, report(10, "old/1"), 1)
	list := report(20, "stock/a", "stock/b", "stock/b")
	require.Len(t, list, 2)
	require.Equal(t, []any{"stock/b", 200.0, "stock/a", 100.0},
		[]any{string(list[0].Prefix), list[0].Reads, string(list[1].Prefix), list[1].Reads})
	require.Empty(t, report(30))
}

// Neither the log's limit nor a flood of less slow requests hides the slowest one.
func TestActivityHasTheSlowestRequest(t *testing.T) {
	l := slowLog{logger: zap.NewNop(), lines: rate.NewLimiter(0, 0), logTime: func() time.Duration { return 0 }}
	put := func(client int, took time.Duration) {
		l.call(&call{from: &caller{}, methods: []method{rawPut}}, usage.Client{Address: strconv.Itoa(client)}, took)
	}
	has := func(took time.Duration) bool {
		list, _ := l.latest.list()
		require.Len(t, list, registration.MaxSlow)
		return slices.ContainsFunc(list, func(r registration.SlowRequest) bool { return r.Took == took })
	}
	put(0, time.Second)
	put(0, 12*time.Second)
	for client := range 100 {
		put(client, 2*time.Second)
	}
	require.True(t, has(12*time.Second))
	put(0, time.Second)
	require.True(t, has(time.Second), "reported requests make room")
}
