package raftstore

import (
	"time"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// Settings can change while the store runs.
type Settings struct {
	Machine machine.Settings
	// SnapshotBytesPerSec limits the rate at which snapshots are read to be sent; 0 means no limit.
	SnapshotBytesPerSec int64
	// StoreHeartbeatInterval and SnapshotAge are those of Options.
	StoreHeartbeatInterval, SnapshotAge time.Duration
}

// Configure replaces the settings of a started store.
func (s *Store) Configure(to Settings) {
	s.snapshotThrottle.limit(to.SnapshotBytesPerSec)
	s.settings.Store(&to)
	s.all(machine.Configure{Settings: to.Machine})
	s.RequestHeartbeat() // the heartbeat loop then uses the new interval
}
