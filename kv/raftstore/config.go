package raftstore

import (
	"time"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// WorkersFor returns the number of raft workers for a store's cores. Raft and applying take less than half of
// a store's CPU time, and each further worker makes the batches smaller.
func WorkersFor(cores int) int { return max(1, cores/2) }

// quietTimeouts is the number of election timeouts without work after which a region hibernates.
const quietTimeouts = 5

// hangAtLeast is the shortest hang after which leaders transfer their leadership, however short the election
// timeout is. Shorter ones are normal: a compaction, or a sync of a busy disk.
const hangAtLeast = time.Second

// MachineConfig derives the machines' configuration from the store's. seed randomizes the election timeouts.
func MachineConfig(whole *config.Config, storeID, seed uint64) machine.Config {
	cfg := &whole.Raftstore
	sleep := 0
	if cfg.HibernateRegions {
		sleep = quietTimeouts * cfg.ElectionTimeoutTicks
	}
	return machine.Config{
		HibernateTicks: sleep, StallTicks: max(cfg.ElectionTimeoutTicks,
			ticks(cfg, config.Duration{Duration: hangAtLeast})-cfg.ElectionTimeoutTicks),
		StoreID: storeID, Seed: seed, Bundles: true,
		ElectionTicks: cfg.ElectionTimeoutTicks, HeartbeatTicks: cfg.HeartbeatTicks,
		TickInterval:  machine.Instant(cfg.BaseTickInterval.Duration),
		LeaseDuration: machine.Instant(cfg.MaxLeaderLease.Duration), PreVote: cfg.Prevote,
		ApplyDelay: applyDelay,
		Settings:   machineSettings(whole),
		Raft: machine.RaftLimits{
			MaxSizePerMsg: uint64(cfg.RaftMaxSizePerMsg), MaxCommittedPerReady: 4 << 20,
			MaxUncommitted:   4 * uint64(cfg.RaftEntryMaxSize),
			MaxInflightBytes: 64 << 20, MaxInflightMsgs: cfg.RaftMaxInflightMsgs, MaxCached: uint64(cfg.RaftEntryCacheBytes),
			MaxEntry: uint64(cfg.RaftEntryMaxSize), MaxBatch: 256 << 10, MaxMemory: uint64(cfg.EntryMemory()),
		},
	}
}

// applyDelay is the usual delay of plain writes (machine/lazy_apply.go). In few regions a longer one saves
// nothing: many writes fill a batch, and are applied earlier.
const applyDelay = machine.Instant(250 * time.Millisecond)

// NewSettings derives the settings that can change while a store runs.
func NewSettings(whole *config.Config) Settings {
	return Settings{
		Machine:                machineSettings(whole),
		SnapshotBytesPerSec:    int64(whole.Server.SnapIOMaxBytesPerSec),
		StoreHeartbeatInterval: whole.Raftstore.StoreHeartbeatEvery(),
		SnapshotAge:            whole.Raftstore.SnapGCTimeout.Duration,
	}
}

func machineSettings(whole *config.Config) machine.Settings {
	cfg := &whole.Raftstore
	count, size := whole.LogLimits()
	return machine.Settings{
		WriteWait: machine.Instant(cfg.Queues.ProposalWait.Duration),
		LogGC: machine.LogGC{
			Ticks: ticks(cfg, cfg.RaftLogGcTickInterval), Threshold: cfg.RaftLogGcThreshold, Count: count,
			Bytes: uint64(size), Silence: uint64(ticks(cfg, cfg.RaftLogGcTimeLimit)),
		},
		HashTicks:            hashTicks(cfg),
		AutoRepair:           cfg.ConsistencyAutoRepair,
		RegionHeartbeatTicks: ticks(cfg, cfg.RegionHeartbeatInterval),
		Split:                splitLimits(whole, ticks(cfg, cfg.SplitRegionCheckTickInterval)),
	}
}

func ticks(cfg *config.Raftstore, d config.Duration) int {
	return max(1, int(d.Duration/cfg.BaseTickInterval.Duration))
}

func splitLimits(whole *config.Config, ticks int) machine.SplitLimits {
	c, diff := &whole.Coprocessor, uint64(whole.Raftstore.RegionSplitCheckDiff)
	size, keys := c.Parts()
	if diff == 0 {
		diff = uint64(size) / 16
	}
	return machine.SplitLimits{
		MaxSize: uint64(c.RegionMaxSize), SplitSize: uint64(size), MaxKeys: c.RegionMaxKeys,
		SplitKeys: keys,
		Diff:      diff, Batch: c.BatchSplitLimit, CheckTicks: ticks,
	}
}

func hashTicks(cfg *config.Raftstore) uint64 {
	if cfg.ConsistencyCheckInterval.Duration == 0 {
		return 0
	}
	return uint64(ticks(cfg, cfg.ConsistencyCheckInterval))
}

// hashBytesPerSec limits the rate at which replicas are read for comparison, because that is background work.
const hashBytesPerSec = 32 << 20

// NewLimits derives the queues' limits from the store's configuration.
func NewLimits(q *config.Queues) Limits {
	return Limits{
		MailboxMessages: q.MailboxMessages, ProposalBytes: int64(q.ProposalSize), Reads: q.Reads,
		LogQueueBytes:   int64(q.LogSize),
		HashBytesPerSec: hashBytesPerSec,
	}
}
