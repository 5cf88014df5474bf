package node

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestAProbeThatHangsIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.ErrorLevel)
		answer, changes := make(chan struct{}), make(chan bool, 2)
		p := &prober{
			logger: zap.New(core), try: func(context.Context) { <-answer }, changed: func(stuck bool) { changes <- stuck },
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { p.run(ctx) })
		for range 3 {
			time.Sleep((stuckAfter - 1) * probeEvery)
			answer <- struct{}{}
		}
		require.Empty(t, changes, "slow is not stuck")

		time.Sleep(time.Minute)
		require.True(t, <-changes)
		require.Greater(t, p.stuckFor(), 50*time.Second)
		require.Equal(t, 1, logs.Len())
		require.Contains(t, logs.All()[0].ContextMap()["goroutines"], "TestAProbeThatHangsIsReportedOnce")

		close(answer)
		require.False(t, <-changes)
		require.Zero(t, p.stuckFor())
		cancel()
		running.Wait()
	})
}
