package server

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/kv/readers"
	"github.com/shoal-kv/shoal/proto/usage"
)

func TestEachClientGetsALineOfTheSlowLog(t *testing.T) {
	core, logs := observer.New(zap.WarnLevel)
	l := slowLog{logger: zap.New(core), lines: rate.NewLimiter(0, slowLines)}
	l.keyspaceName = func(id uint32) string { return map[uint32]string{2: "savings"}[id] }
	now, shop := time.Now(), usage.Client{Certificate: "shop", Keyspace: 1}
	for range slowLines {
		require.True(t, l.allows(shop, now))
	}
	require.False(t, l.allows(shop, now))
	bank := usage.Client{Certificate: "bank", Keyspace: 2}
	require.True(t, l.allows(bank, now))
	require.False(t, l.allows(bank, now))
	require.True(t, l.allows(bank, now.Add(time.Second)))
	l.lines.SetLimit(rate.Inf)
	l.line(rawGet, 7, bank, time.Second, "")
	fields := logs.All()[0].ContextMap()
	require.Equal(t, []any{"bank", "savings", uint32(2)}, []any{fields["client"], fields["keyspace"], fields["keyspace-id"]})
}

func TestALongReadCountsWhileItRuns(t *testing.T) {
	var counted time.Duration
	read := newTimeSlices(func() uint64 { return 0 }, new(readers.Pool)).begin(t.Context(), "shop")
	defer read.End()
	read.count = func(work time.Duration) { counted += work }
	read.began, read.waited = time.Now().Add(-time.Hour), 59*time.Minute
	require.NoError(t, read.Checkpoint())
	require.InDelta(t, 90, counted.Seconds(), 30, "the time that it has waited does not count")
	require.Equal(t, counted, read.counted)
}
