package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	picture "github.com/shoal-kv/shoal/scheduler/cluster"
)

// TestStoresReportInTime compares two limits: at the longest allowed heartbeat interval, a store still
// reports twice before the scheduler treats it as disconnected.
func TestStoresReportInTime(t *testing.T) {
	for _, interval := range []time.Duration{time.Second, 10 * time.Second, 15 * time.Second, time.Hour} {
		cfg := config.Default()
		cfg.Raftstore.StoreHeartbeatInterval = config.Duration{Duration: interval}
		require.NoError(t, cfg.Validate())
		every := cfg.Raftstore.StoreHeartbeatEvery()
		require.LessOrEqual(t, every, interval)
		require.LessOrEqual(t, 2*every, picture.DisconnectedAfter)
	}
}
