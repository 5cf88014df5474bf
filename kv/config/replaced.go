package config

import (
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/log"
)

// Stores and schedulers of this program start with configuration files of TiKV and PD. Most keys in such
// files have the same meaning here. The others concern parts that this program does not have, and have no
// effect: the program names them in one warning. All other unknown keys are errors.

// Replaced lists the tables and keys of another program's configuration that have no effect here. Each line
// has the name of a table, a colon, and names in this table. Lines without a table have the names outside all
// tables.
type Replaced string

// OnlyTiKV is for stores.
const OnlyTiKV Replaced = `
: abort-on-panic backup backup-stream causal-ts coprocessor-v2 enable-io-snoop gc import in-memory-engine
: log-backup log-file log-format log-level log-rotation-size log-rotation-timespan memory memory-usage-high-water
: metric panic-when-unexpected-key-or-data quota raft-engine raftdb readpool resolved-ts
: resource-control resource-metering rocksdb slow-log-file
log: enable-timestamp
pessimistic-txn: enabled in-memory-instance-size-limit in-memory-peer-size-limit pipelined wait-for-lock-timeout
pessimistic-txn: wake-up-delay-duration
server: background-thread-count enable-request-batch end-point-batch-row-limit end-point-enable-batch-if-possible
server: end-point-max-concurrency end-point-memory-quota end-point-perf-level end-point-recursion-limit
server: end-point-request-max-handle-duration end-point-slow-log-threshold end-point-stream-batch-row-limit
server: end-point-stream-channel-size forward-max-connections-per-address grpc-compression-type grpc-concurrency
server: grpc-concurrent-stream grpc-gzip-compression-level grpc-keepalive-time grpc-keepalive-timeout
server: grpc-memory-pool-quota grpc-min-message-size-to-compress grpc-raft-conn-num
server: grpc-stream-initial-window-size health-feedback-interval heavy-load-threshold heavy-load-wait-duration
server: inspect-network-interval max-grpc-send-msg-len raft-client-grpc-send-msg-buffer
server: raft-client-initial-reconnect-backoff raft-client-max-backoff raft-client-queue-size raft-msg-max-batch-size
server: reject-messages-on-memory-ratio request-batch-enable-cross-command request-batch-wait-duration
server: simplify-metrics snap-max-total-size snap-max-write-bytes-per-sec snap-min-ingest-size stats-concurrency
server: status-thread-pool-size
storage: background-error-recovery-window enable-async-apply-prewrite flow-control gc-ratio-threshold io-rate-limit
storage: max-ts memory-quota reserve-raft-space scheduler-concurrency scheduler-pending-write-threshold
storage: scheduler-worker-pool-size txn-status-cache-capacity
storage.block-cache: high-pri-pool-ratio low-pri-pool-ratio memory-allocator num-shard-bits shared
storage.block-cache: strict-capacity-limit
pd: enable-forwarding retry-interval retry-log-every retry-max-count update-interval
raftstore: abnormal-leader-missing-duration allow-remove-leader allow-unsafe-vote-after-start
raftstore: apply-before-pause-wait-us apply-low-priority-pool-size apply-max-batch-size apply-pool-size
raftstore: apply-reschedule-duration apply-yield-duration apply-yield-write-size check-leader-lease-interval
raftstore: check-peers-availability-interval check-request-snapshot-interval check-then-compact-interval
raftstore: check-then-compact-top-n clean-stale-peer-delay cleanup-import-sst-interval cmd-batch
raftstore: cmd-batch-concurrent-ready-max-count dev-assert enable-v2-compatible-learner evict-cache-on-memory-ratio
raftstore: follower-read-max-log-gap future-poll-size gc-peer-check-interval hibernate-timeout inspect-cpu-util-thd
raftstore: inspect-interval inspect-kvdb-interval io-reschedule-concurrent-max-count io-reschedule-hotpot-duration
raftstore: leader-transfer-max-log-lag local-read-batch-size lock-cf-compact-bytes-threshold lock-cf-compact-interval
raftstore: max-apply-unpersisted-log-limit max-leader-missing-duration max-manual-flush-rate max-peer-down-duration
raftstore: max-snapshot-file-raw-size merge-check-tick-interval merge-max-log-gap messages-per-tick
raftstore: min-pending-apply-region-count notify-capacity pd-report-min-resolved-ts-interval
raftstore: peer-stale-state-check-interval perf-level periodic-full-compact-start-max-cpu
raftstore: periodic-full-compact-start-times raft-engine-purge-interval raft-entry-cache-life-time
raftstore: raft-log-compact-sync-interval raft-log-reserve-max-ticks raft-max-election-timeout-ticks
raftstore: raft-min-election-timeout-ticks raft-msg-flush-interval raft-reject-transfer-leader-duration
raftstore: raft-write-batch-size-hint raft-write-size-limit raft-write-wait-duration raftdb-path
raftstore: reactive-memory-lock-tick-interval reactive-memory-lock-timeout-tick region-compact-check-interval
raftstore: region-compact-check-step region-compact-min-redundant-rows region-compact-min-tombstones
raftstore: region-compact-redundant-rows-percent region-compact-tombstones-percent region-max-size
raftstore: region-sampling-interval region-split-size renew-leader-lease-advance-duration
raftstore: report-min-resolved-ts-interval report-region-buckets-tick-interval report-region-flow-interval
raftstore: request-voter-replicated-index-interval right-derive-when-split slow-trend-network-io-factor
raftstore: slow-trend-unsensitive-cause slow-trend-unsensitive-result snap-apply-batch-size snap-apply-copy-symlink
raftstore: snap-generator-pool-size snap-mgr-gc-tick-interval store-before-pause-wait-us store-io-notify-capacity
raftstore: store-io-pool-size store-low-priority-pool-size store-max-batch-size store-pool-size
raftstore: store-reschedule-duration sync-log unreachable-backoff use-delete-range waterfall-metrics
coprocessor: consistency-check-method enable-region-bucket perf-level prefer-approximate-bucket
coprocessor: region-bucket-merge-size-ratio region-bucket-size region-size-threshold-for-approximate
coprocessor: split-region-on-table
cdc: hibernate-regions-compatible incremental-fetch-speed-limit incremental-scan-concurrency-limit
cdc: incremental-scan-speed-limit incremental-scan-threads incremental-scan-ts-filter-ratio min-ts-interval
cdc: old-value-cache-memory-quota old-value-cache-size raw-min-ts-outlier-threshold tso-worker-threads
security.encryption: enable-file-dictionary-log file-dictionary-rewrite-threshold
split: detect-times grpc-thread-cpu-overload-threshold-ratio region-cpu-overload-threshold-ratio sample-num
split: sample-threshold split-balance-score split-contained-score
split: unified-read-pool-thread-cpu-overload-threshold-ratio
`

// OnlyPD is for schedulers. [schedule] and most of [replication] are set with `shoal ctl config set`.
const OnlyPD Replaced = `
: auto-compaction-mode auto-compaction-retention cluster-version controller dashboard election-interval
: enable-grpc-gateway enable-local-tso enable-prevote force-new-cluster initial-cluster-state initial-cluster-token
: keyspace label-property labels log-file log-level max-request-bytes metric micro-service namespace-classifier
: pd-server quota-backend-bytes replication-mode schedule tick-interval tso-update-physical-interval
log: development disable-caller disable-error-verbose disable-stacktrace disable-timestamp error-output-path
log: sampling
log.file: compression log-rotate
replication: enable-placement-rules enable-placement-rules-cache strictly-match-label
cdc: hibernate-regions-compatible incremental-fetch-speed-limit incremental-scan-concurrency-limit
cdc: incremental-scan-speed-limit incremental-scan-threads incremental-scan-ts-filter-ratio min-ts-interval
cdc: old-value-cache-memory-quota old-value-cache-size raw-min-ts-outlier-threshold tso-worker-threads
security.encryption: enable-file-dictionary-log file-dictionary-rewrite-threshold
`

// names returns the full names of the list.
func (r Replaced) names() map[string]bool {
	names := make(map[string]bool)
	for line := range strings.Lines(string(r)) {
		table, keys, _ := strings.Cut(line, ":")
		for key := range strings.FieldsSeq(keys) {
			names[strings.TrimPrefix(table+"."+key, ".")] = true
		}
	}
	return names
}

// Decode reads TOML over a configuration struct. It rejects keys that the struct does not have, except those
// that only the replaced program has. It returns the latter, if the text sets them. If no key of a table has
// an effect, it returns the table's name instead.
func Decode(text string, into any, program Replaced) (without []string, err error) {
	meta, err := toml.Decode(text, into)
	if err != nil {
		return nil, errors.WithStack(err)
	}
	if len(meta.Undecoded()) == 0 {
		return nil, nil
	}
	known, err := Items(into)
	if err != nil {
		return nil, err
	}
	names, unknown := program.names(), []toml.Key(nil)
	for _, key := range meta.Undecoded() {
		switch name := listed(key, names, known); {
		case name == "":
			unknown = append(unknown, key)
		case meta.Type(key...) != "Hash" && !slices.Contains(without, name):
			without = append(without, name)
		}
	}
	if len(unknown) > 0 {
		return nil, unknownKeys(unknown, known)
	}
	slices.Sort(without)
	return without, nil
}

// DecodeOldLog applies the keys with which older files of TiKV and PD configure the log, unless the table
// [log] has the same setting. It removes them from the keys without effect, which Decode has returned.
func DecodeOldLog(text string, c *log.Config, without []string) ([]string, error) {
	var old struct {
		Level  string `toml:"log-level"`
		File   string `toml:"log-file"`
		Format string `toml:"log-format"`
	}
	meta, err := toml.Decode(text, &old)
	if err != nil {
		return nil, errors.WithStack(err)
	}
	apply := func(key, value string, to *string, newKey ...string) {
		if meta.IsDefined(key) && !meta.IsDefined(newKey...) {
			*to, without = value, slices.DeleteFunc(without, func(k string) bool { return k == key })
		}
	}
	apply("log-level", strings.Replace(old.Level, "trace", "debug", 1), &c.Level, "log", "level")
	apply("log-file", old.File, &c.File.Filename, "log", "file", "filename")
	apply("log-format", old.Format, &c.Format, "log", "format")
	return without, nil
}

// listed returns the name in the list that covers a key: the key's own name, or that of a table around it. It
// returns "" if there is none. A table that this program has too is not listed as a whole.
//
// The table of a master key may have any key, because each key service of TiKV has others. Its type decides.
func listed(key toml.Key, names map[string]bool, known []Item) string {
	if len(key) > 3 && key[0] == "security" && key[1] == "encryption" && strings.HasSuffix(key[2], "master-key") &&
		slices.ContainsFunc(known, func(i Item) bool { return i.Key == key[:3].String()+".type" }) {
		return key[:4].String()
	}
	for n := 1; n <= len(key); n++ {
		name := strings.Join(key[:n], ".")
		ours := slices.ContainsFunc(known, func(i Item) bool { return strings.HasPrefix(i.Key, name+".") })
		if names[name] && !ours {
			return name
		}
	}
	return ""
}

// WithoutEffect returns the warning about keys that Decode returned, or "" if there are none.
func WithoutEffect(keys []string) string {
	if len(keys) == 0 {
		return ""
	}
	return "the configuration file has keys that have no effect here: " + strings.Join(keys, ", ")
}
