package node

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
)

func TestWhenAStoreIsShortOfCPU(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		times cpuTimes
		short bool
	}{
		"it has cores to spare":        {cpuTimes{ran: 2000 * ms, waited: 100 * ms}, false},
		"it uses all its cores":        {cpuTimes{ran: 3600 * ms}, true},
		"others use its cores":         {cpuTimes{ran: 400 * ms, waited: 300 * ms}, true},
		"it has a quota":               {cpuTimes{ran: 160 * ms, waited: 900 * ms}, true},
		"it is idle on a busy machine": {cpuTimes{ran: 10 * ms, waited: 100 * ms}, false},
		"a thread has ended":           {cpuTimes{ran: -900 * ms, waited: -ms}, false},
	} {
		require.Equal(t, c.short, isShortOfCPU(c.times, time.Second, 4), name)
	}
}

func TestCPUTimesGrow(t *testing.T) {
	before := readCPUTimes()
	require.Eventually(t, func() bool { return readCPUTimes().ran > before.ran }, time.Minute, time.Millisecond)
}

func TestACappedStoreIsShortOfCPU(t *testing.T) {
	require.True(t, isShortOfCPU(cpuTimes{ran: 150 * time.Millisecond}, time.Second, 0.16))
	require.True(t, isShortOfCPU(cpuTimes{ran: 39 * time.Millisecond}, time.Second, 0.04))
	require.False(t, isShortOfCPU(cpuTimes{ran: 80 * time.Millisecond}, time.Second, 0.16))
}

func TestEnginesRestUnderAQuotaOfLessThanACore(t *testing.T) {
	light, idle := cpuTimes{ran: 200 * time.Millisecond}, cpuTimes{ran: 10 * time.Millisecond}
	require.False(t, isShortOfCPU(light, time.Second, 0.8))
	require.True(t, enginesRest(light, time.Second, 0.8))
	require.False(t, enginesRest(idle, time.Second, 0.8))
	require.False(t, enginesRest(light, time.Second, 1))
}

func TestOnlyABusyStoreWithASmallQuotaPacesItsBackgroundWork(t *testing.T) {
	require.True(t, pacesBackgroundWork(true, 0.5))
	require.False(t, pacesBackgroundWork(true, 1))
	require.False(t, pacesBackgroundWork(false, 0.16))
}

func TestHeartbeatsWaitOnlyOnAPacedStore(t *testing.T) {
	var paced atomic.Bool
	c := config.Raftstore{BaseTickInterval: config.Duration{Duration: 50 * time.Millisecond}, ElectionTimeoutTicks: 10}
	delay := heartbeatDelay(&c, paced.Load)
	require.Zero(t, delay())
	paced.Store(true)
	require.Equal(t, 100*time.Millisecond, delay())
}

func TestTheLeaseLimitsTheDelayOfHeartbeats(t *testing.T) {
	const ms = time.Millisecond
	for lease, want := range map[time.Duration]time.Duration{0: 800 * ms, 700 * ms: 200 * ms, 3000 * ms: 800 * ms} {
		c := config.Raftstore{
			BaseTickInterval: config.Duration{Duration: 100 * ms}, ElectionTimeoutTicks: 40, HeartbeatTicks: 2,
			MaxLeaderLease: config.Duration{Duration: lease},
		}
		require.Equal(t, want, heartbeatDelay(&c, func() bool { return true })(), "a lease of %v", lease)
	}
}

func TestSpareCPU(t *testing.T) {
	for name, c := range map[string]struct {
		use   cpuUse
		spare uint64
	}{
		"alone on its machine":   {cpuUse{cores: 4, used: 1, idle: 3}, 75},
		"idle on a busy machine": {cpuUse{cores: 4, idle: 0.5}, 12},
		"at its quota":           {cpuUse{cores: 0.25, capped: true, used: 0.26, idle: 3}, 0},
		"below its quota":        {cpuUse{cores: 0.25, capped: true, used: 0.125}, 50},
	} {
		require.Equal(t, c.spare, c.use.sparePercent(), name)
	}
}
