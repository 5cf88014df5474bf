package config

import (
	"cmp"
	"time"
)

// Raftstore configures the replication of regions.
type Raftstore struct {
	// BaseTickInterval is raft's unit of time: elections and heartbeats are counted in it.
	BaseTickInterval Duration `toml:"raft-base-tick-interval"`
	// ElectionTimeoutTicks is the least number of ticks without a leader after which a replica campaigns. Each
	// replica waits for between this number and twice as many. It must be more than twice HeartbeatTicks.
	ElectionTimeoutTicks int `toml:"raft-election-timeout-ticks"`
	// HeartbeatTicks is the number of ticks between two heartbeats of a leader.
	HeartbeatTicks int `toml:"raft-heartbeat-ticks"`
	// MaxLeaderLease is the time after a confirmed heartbeat in which a leader answers reads without asking its
	// followers. It is at most 80 % of (ElectionTimeoutTicks - 1) ticks, and less where followers have shorter
	// election timeouts. 0 turns leases off.
	MaxLeaderLease Duration `toml:"raft-store-max-leader-lease"`
	// Prevote makes a returning replica ask for votes before it raises the term, so that it does not disturb a
	// leader.
	Prevote bool `toml:"prevote"`
	// HibernateRegions stops the heartbeats of a region without work until a request arrives or one of its
	// stores falls silent.
	HibernateRegions bool `toml:"hibernate-regions"`
	// IOUring makes the store write and sync its raft log through io_uring, which saves CPU time. It needs
	// Linux 6.3 or later. If the system does not allow io_uring, the store uses ordinary system calls.
	IOUring bool `toml:"io-uring"`
	// Capacity is the size that the store reports and may fill (--capacity). 0 means the size of the disk.
	Capacity Size `toml:"capacity"`

	// The keys of these structs are in [raftstore] too: the structs only group the fields.
	RaftLimits
	LogGC
	Checks
	SplitCheck
	Reports
	Queues Queues `toml:"queues"`
}

// RaftLimits limits the entries of one region in memory and on the wire.
type RaftLimits struct {
	// RaftEntryMaxSize is the largest accepted write. Transactions need three times their longest key, because a
	// commit writes each key twice.
	RaftEntryMaxSize Size `toml:"raft-entry-max-size"`
	// RaftMaxSizePerMsg is the maximum amount of log data in one message to a follower.
	RaftMaxSizePerMsg Size `toml:"raft-max-size-per-msg"`
	// RaftMaxInflightMsgs is the maximum number of unanswered messages to one follower.
	RaftMaxInflightMsgs int `toml:"raft-max-inflight-msgs"`
	// RaftEntryCacheBytes is the part of its log that a region keeps in memory for followers. Older entries are
	// read from disk.
	RaftEntryCacheBytes Size `toml:"raft-entry-cache-size"`
	// RaftEntryMemoryLimit is the memory for the entries of all regions: those that wait to be written or
	// applied, and those kept for followers. 0 means queues.proposal-size plus queues.log-size.
	RaftEntryMemoryLimit Size `toml:"raft-entry-memory-limit"`
}

// LogGC configures the compaction of a region's log.
type LogGC struct {
	// RaftLogGcTickInterval is the interval at which a leader checks whether its log can be compacted.
	RaftLogGcTickInterval Duration `toml:"raft-log-gc-tick-interval"`
	// RaftLogGcThreshold is the number of entries, present on every replica, that are worth compacting.
	RaftLogGcThreshold uint64 `toml:"raft-log-gc-threshold"`
	// RaftLogGcCountLimit is the maximum number of entries that are kept for a lagging replica. A replica that
	// needs older ones receives a snapshot. 0 means one entry for each KiB of three quarters of
	// region-split-size, and at least 100,000.
	RaftLogGcCountLimit uint64 `toml:"raft-log-gc-count-limit"`
	// RaftLogGcSizeLimit is the maximum amount of log data that a region keeps for a lagging replica. A replica
	// that needs older data receives a snapshot. 0 means three quarters of region-split-size, and at least
	// 72 MiB. For a replica that receives a snapshot, the log may grow by another region-max-size, with any
	// number of entries.
	RaftLogGcSizeLimit Size `toml:"raft-log-gc-size-limit"`
	// RaftLogGcTimeLimit is the time for which the log is kept for a silent replica.
	RaftLogGcTimeLimit Duration `toml:"raft-log-gc-time-limit"`
}

// SplitCheck is when a leader has its region measured, to split it when it is larger than [coprocessor]
// allows.
type SplitCheck struct {
	// SplitRegionCheckTickInterval is how often a store looks for regions that it leads and that have changed
	// much, to count their data in the background, and tries again what went wrong.
	SplitRegionCheckTickInterval Duration `toml:"split-region-check-tick-interval"`
	// RegionSplitCheckDiff is the amount of new data after which a region is measured again. 0 means a sixteenth
	// of region-split-size.
	RegionSplitCheckDiff Size `toml:"region-split-check-diff"`
}

// Checks configures regular background checks.
type Checks struct {
	// ConsistencyCheckInterval is the interval at which a leader compares the replicas of its region. 0 turns
	// the comparison off.
	ConsistencyCheckInterval Duration `toml:"consistency-check-interval"`
	// ConsistencyAutoRepair makes stores rebuild a replica that differs from an agreeing majority of its region,
	// one replica at a time in each store. Without such a majority nothing is changed.
	ConsistencyAutoRepair bool `toml:"consistency-auto-repair"`
	// SnapGCTimeout is the time after which a received snapshot that was not installed is deleted.
	SnapGCTimeout Duration `toml:"snap-gc-timeout"`
}

// Reports configures the regular reports to the scheduler.
type Reports struct {
	// RegionHeartbeatInterval is the interval at which a region reports to the scheduler when nothing has
	// changed.
	RegionHeartbeatInterval Duration `toml:"pd-heartbeat-tick-interval"`
	// StoreHeartbeatInterval is the interval at which the store reports to the scheduler. It is never longer
	// than 10 s, because the scheduler takes a store for disconnected after 20 s of silence.
	StoreHeartbeatInterval Duration `toml:"pd-store-heartbeat-tick-interval"`
}

// MaxStoreHeartbeatInterval allows that one report is lost before the scheduler considers a store
// disconnected.
const MaxStoreHeartbeatInterval = 10 * time.Second

// StoreHeartbeatEvery returns the interval at which the store actually reports.
func (r *Reports) StoreHeartbeatEvery() time.Duration {
	return min(r.StoreHeartbeatInterval.Duration, MaxStoreHeartbeatInterval)
}

// Queues limits what waits inside the store. Requests that exceed a queue are refused as busy. Raft messages
// that exceed one are dropped, and raft sends them again.
type Queues struct {
	// MailboxMessages is the maximum number of raft messages that wait for one worker.
	MailboxMessages int `toml:"mailbox-messages"`
	// Reads is the maximum number of reads that wait for a confirmation of leadership.
	Reads int64 `toml:"reads"`
	// ProposalSize is the maximum amount of data of writes that have arrived and are not answered. The writes of
	// one region may take three quarters of it. 0 means a share of memory-usage-limit, at most 128 MiB.
	ProposalSize Size `toml:"proposal-size"`
	// ProposalWait is how long a write may wait for room in its region's log; then it is refused, and the
	// client tries again. While less than a quarter of proposal-size is free, a new write waits for 100 ms at
	// most.
	ProposalWait Duration `toml:"proposal-wait"`
	// LogSize is the maximum amount of data of entries that wait for the log writer. 0 means a share of
	// memory-usage-limit, at most 64 MiB.
	LogSize Size `toml:"log-size"`
	// TransportMessages is the maximum number of raft messages that wait for each of the two connections
	// to another store.
	TransportMessages int `toml:"transport-messages"`
	// TransportSize is the same limit in bytes. 0 means a share of memory-usage-limit, at most 64 MiB.
	TransportSize Size `toml:"transport-size"`
}

func defaultRaftstore() Raftstore {
	return Raftstore{
		BaseTickInterval:     Duration{100 * time.Millisecond},
		ElectionTimeoutTicks: 10,
		HeartbeatTicks:       2,
		MaxLeaderLease:       Duration{700 * time.Millisecond},
		Prevote:              true,
		HibernateRegions:     true,
		IOUring:              true,
		RaftLimits: RaftLimits{
			RaftEntryMaxSize:    8 * MiB,
			RaftMaxSizePerMsg:   MiB,
			RaftMaxInflightMsgs: 256,
			RaftEntryCacheBytes: 16 * MiB,
		},
		LogGC: LogGC{
			RaftLogGcTickInterval: Duration{3 * time.Second},
			RaftLogGcThreshold:    500,
			RaftLogGcTimeLimit:    Duration{30 * time.Minute},
		},
		SplitCheck: SplitCheck{SplitRegionCheckTickInterval: Duration{10 * time.Second}},
		Checks: Checks{
			ConsistencyCheckInterval: Duration{24 * time.Hour},
			ConsistencyAutoRepair:    true,
			SnapGCTimeout:            Duration{4 * time.Hour},
		},
		Reports: Reports{
			RegionHeartbeatInterval: Duration{60 * time.Second},
			StoreHeartbeatInterval:  Duration{10 * time.Second},
		},
		Queues: Queues{
			MailboxMessages:   8192,
			Reads:             65536,
			ProposalWait:      Duration{time.Second},
			TransportMessages: 16384,
		},
	}
}

// quicken makes time run five times as fast, and compacts logs almost at once.
func (r *Raftstore) quicken() {
	r.BaseTickInterval = Duration{20 * time.Millisecond}
	r.MaxLeaderLease = Duration{140 * time.Millisecond}
	r.RaftLogGcTickInterval = Duration{50 * time.Millisecond}
	r.RaftLogGcThreshold = 50
	r.SplitRegionCheckTickInterval = Duration{100 * time.Millisecond}
	r.RegionHeartbeatInterval = Duration{100 * time.Millisecond}
	r.StoreHeartbeatInterval = Duration{500 * time.Millisecond}
}

func (r *Raftstore) validate(p *Problems) {
	durationBetween(p, "raftstore.raft-base-tick-interval", r.BaseTickInterval, Duration{time.Millisecond},
		Duration{time.Minute})
	between(p, "raftstore.raft-heartbeat-ticks", r.HeartbeatTicks, 1, 1000)
	if r.ElectionTimeoutTicks <= 2*r.HeartbeatTicks || r.ElectionTimeoutTicks > 10000 {
		p.Addf("raftstore.raft-election-timeout-ticks is %d; it must be more than twice raft-heartbeat-ticks (%d), and at most 10000",
			r.ElectionTimeoutTicks, r.HeartbeatTicks)
	}
	if most := r.longestLease(); r.MaxLeaderLease.Duration < 0 || r.MaxLeaderLease.Duration > most {
		p.Addf("raftstore.raft-store-max-leader-lease is %v; it must be at most %v, which is 80%% of (raft-election-timeout-ticks - 1) ticks",
			r.MaxLeaderLease, most)
	}
	between(p, "raftstore.raft-entry-max-size", r.RaftEntryMaxSize, KiB, 32*MiB)
	between(p, "raftstore.raft-max-size-per-msg", r.RaftMaxSizePerMsg, 1, 32*MiB)
	between(p, "raftstore.raft-max-inflight-msgs", r.RaftMaxInflightMsgs, 1, 16384)
	between(p, "raftstore.raft-entry-cache-size", r.RaftEntryCacheBytes, KiB, GiB)
	if r.RaftEntryMemoryLimit != 0 {
		between(p, "raftstore.raft-entry-memory-limit", r.RaftEntryMemoryLimit, MiB, 1024*GiB)
	}
	durationBetween(p, "raftstore.raft-log-gc-tick-interval", r.RaftLogGcTickInterval, r.BaseTickInterval,
		Duration{time.Hour})
	durationBetween(p, "raftstore.raft-log-gc-time-limit", r.RaftLogGcTimeLimit, r.RaftLogGcTickInterval,
		Duration{30 * 24 * time.Hour})
	if r.ConsistencyCheckInterval.Duration != 0 {
		durationBetween(p, "raftstore.consistency-check-interval", r.ConsistencyCheckInterval, Duration{time.Second},
			Duration{365 * 24 * time.Hour})
	}
	durationBetween(p, "raftstore.snap-gc-timeout", r.SnapGCTimeout, Duration{time.Minute}, Duration{365 * 24 * time.Hour})
	durationBetween(p, "raftstore.pd-heartbeat-tick-interval", r.RegionHeartbeatInterval, r.BaseTickInterval,
		Duration{time.Hour})
	durationBetween(p, "raftstore.pd-store-heartbeat-tick-interval", r.StoreHeartbeatInterval, r.BaseTickInterval,
		Duration{time.Hour})
	durationBetween(p, "raftstore.split-region-check-tick-interval", r.SplitRegionCheckTickInterval, r.BaseTickInterval,
		Duration{time.Hour})
	between(p, "raftstore.region-split-check-diff", r.RegionSplitCheckDiff, 0, 64*GiB)
	r.Queues.validate(p)
	for _, q := range []struct {
		key  string
		size Size
	}{
		{"proposal-size", r.Queues.ProposalSize},
		{"log-size", r.Queues.LogSize},
		{"transport-size", r.Queues.TransportSize},
	} {
		if q.size > 0 && q.size < r.RaftEntryMaxSize {
			p.Addf("raftstore.queues.%s is %v; one entry must fit in, and raft-entry-max-size is %v", q.key, q.size,
				r.RaftEntryMaxSize)
		}
	}
}

// LogLimits returns the number and the size of the entries that a region keeps for a lagging replica. The
// defaults grow with the regions: the larger a snapshot is, the more log is worth keeping to avoid one.
func (c *Config) LogLimits() (count uint64, size Size) {
	const leastCount, leastSize = 100_000, 72 * MiB
	part, _ := c.Coprocessor.Parts()
	share := part / 4 * 3
	return cmp.Or(c.Raftstore.RaftLogGcCountLimit, max(uint64(share/KiB), leastCount)),
		cmp.Or(c.Raftstore.RaftLogGcSizeLimit, max(share, leastSize))
}

func (c *Config) validateLogLimits(p *Problems) {
	count, size := c.LogLimits()
	between(p, "raftstore.raft-log-gc-threshold", c.Raftstore.RaftLogGcThreshold, 1, count)
	between(p, "raftstore.raft-log-gc-count-limit", count, 1, 1<<32)
	between(p, "raftstore.raft-log-gc-size-limit", size, KiB, 64*GiB)
}

// EntryMemory returns the memory that the entries of all regions may use. By default this is enough for the
// store's own unanswered writes, and for the entries from other stores that may wait for the log writer.
func (r *Raftstore) EntryMemory() Size {
	if r.RaftEntryMemoryLimit > 0 {
		return r.RaftEntryMemoryLimit
	}
	return r.Queues.ProposalSize + r.Queues.LogSize
}

// longestLease returns the longest lease that followers with the same settings allow a leader. They hold
// their votes for an election timeout less one tick. The leader's clock may run a tenth too slow and theirs a
// tenth too fast: 0.9 / 1.1. Followers with other settings report to the leader what they allow.
func (r *Raftstore) longestLease() time.Duration {
	return time.Duration(r.ElectionTimeoutTicks-1) * r.BaseTickInterval.Duration / 100 * 80
}

func (q *Queues) validate(p *Problems) {
	between(p, "raftstore.queues.mailbox-messages", q.MailboxMessages, 16, 1<<24)
	between(p, "raftstore.queues.reads", q.Reads, 1, 1<<24)
	shareOrBetween(p, "raftstore.queues.proposal-size", q.ProposalSize, MiB, 64*GiB)
	durationBetween(p, "raftstore.queues.proposal-wait", q.ProposalWait, Duration{10 * time.Millisecond},
		Duration{time.Minute})
	shareOrBetween(p, "raftstore.queues.log-size", q.LogSize, MiB, 64*GiB)
	between(p, "raftstore.queues.transport-messages", q.TransportMessages, 16, 1<<24)
	shareOrBetween(p, "raftstore.queues.transport-size", q.TransportSize, MiB, 64*GiB)
}
