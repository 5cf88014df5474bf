# What `make` measures, and the long tests under load. The Makefile includes this file. Measure on an idle machine; each target
# prints its figures at the end of its output.

# --- benchmarks -------------------------------------------------------------------------------------------------------

.PHONY: bench bench-go bench-logstore benchmarks bench-loads bench-large growth soak dragonboat replica-bench snapshot-rate \
	spool-rate spool-outage fairness default-group

# A fresh cluster: raw puts and gets, or for instance BENCH="ycsb a --rate 2000".
bench: build
	BENCH="$(BENCH)" tools/bench.sh

# The parts of a request, each alone, six times, as benchstat needs it: make -s bench-go >before.txt
# BENCH=Router selects some of them. `shoal bench compare` compares Shoal with etcd.
HOT = ./raft ./rpc ./kv/keys ./kv/server ./kv/commands ./kv/request ./kv/test_raftstore ./scheduler/cluster $(addprefix ./kv/raftstore/,. logstore machine \
	machine/apply transport)
bench-go:
	go test -run '^$$' -bench '$(or $(BENCH),.)' -skip DestroyedRegions -benchmem -benchtime 200ms -count 6 $(HOT)

# The raft log: bytes, CPU and sync latency of an entry while old entries are deleted, compared with a log in an engine; two to
# three minutes. LOGBENCH takes flags: LOGBENCH="-rounds 3 -o json". docs/logstore.md explains the figures.
bench-logstore:
	@go run ./test/logbench $(LOGBENCH)

# The figures and the chart of docs/benchmarks.md; twenty minutes with those of bench-loads.
COMPARE = bin/shoal bench compare --turns 3 --rounds 1 --duration 2s -o json
benchmarks: build dragonboat bench-loads
	$(COMPARE) --peers shoal,etcd,dragonboat=bin/dragonboat >bin/raw.json
	$(COMPARE) --workload txn >bin/txn.json
	go run ./test/benchpage docs/benchmarks.md docs/benchmarks.svg bin/raw.json bin/txn.json

# More keys, larger values and many regions, beside etcd. TURNS is the number of fresh clusters for each store and load.
# BASELINE is the binary of another build, which then takes part, too.
TURNS = 3
bench-loads: build
	rm -f bin/loads.json
	for load in "--keys 1000000" "--value-size 1024" "--value-size 16384 --keys 20000" "--regions 48"; do \
		bin/shoal bench compare --clients 64 --turns $(TURNS) --rounds 2 --duration 4s -o json $$load \
			$(if $(BASELINE),--baseline $(BASELINE)) >>bin/loads.json || exit; \
	done
	go run ./test/benchpage -loads docs/benchmarks.md bin/loads.json

# Many times the memory of data: random puts, then gets, for LARGE each, with 2 GiB of memory for each store. 10,000,000 keys of 1 KiB
# need 20 GB of disk. PEERS=etcd measures etcd, which needs fewer keys.
LARGE = 15m
LARGE_KEYS = 10000000
LARGE_VALUE = 1024
PEERS = shoal
bench-large: build
	echo 'memory-usage-limit = "2GiB"' >bin/large.toml
	bin/shoal bench compare --peers $(PEERS) --clients 64 --turns 1 --rounds 1 --duration $(LARGE) --keys $(LARGE_KEYS) \
		--value-size $(LARGE_VALUE) --kv.config bin/large.toml

# How the cost of an operation grows with clients, values, regions and keys, one at a time.
GROWTH = bin/shoal bench compare --peers shoal --turns 3 --rounds 1 -o json
growth: build
	$(GROWTH) --clients 256,1,4,16,64,1024 >bin/growth.json
	for point in "--value-size 1024" "--value-size 16384" "--regions 8" "--regions 48" "--regions 500" \
		"--keys 10000" "--keys 1000000" "--keys 10000000"; do \
		$(GROWTH) --clients 256 $$point >>bin/growth.json || exit; \
	done
	go run ./test/benchpage -growth docs/benchmarks.md bin/growth.json

# Puts and gets for an hour, in twelve runs, which show whether a cluster stays as fast as in its first minutes. RATE is the number
# of operations a second: 70 % of what `make bench BENCH="raw --clients 256"` shows.
soak: build
	@test -n "$(RATE)" || { echo "Usage: make soak RATE=20000" >&2; exit 2; }
	BENCH="$$(for n in $$(seq 12); do echo "raw --quiet --clients 256 --rate $(RATE) --seed $$n --duration 5m;"; done)" tools/bench.sh

# A store on the raft library Dragonboat, which `shoal bench compare` can compare with Shoal and etcd.
dragonboat:
	cd test/dragonboat && $(OTHER) go build -buildvcs=false -trimpath -o $(CURDIR)/bin/dragonboat .

# Package replica beside hashicorp/raft and Dragonboat; three minutes. REPLICABENCH takes flags; -help lists them.
replica-bench:
	cd test/replicabench && $(OTHER) go build -buildvcs=false -trimpath -o $(CURDIR)/bin/replicabench .
	bin/replicabench $(REPLICABENCH)

# Change feeds and stale reads at full size, with their time limits: while regions change and stores are killed, with a slow client,
# in many regions, with 100 clients of raw keys, and on a follower that is cut off for two minutes. Then the cost of a watcher of
# 10,000 idle regions, whose scheduler is gone for a minute. `make test` runs a sample.
.PHONY: changes-long
changes-long:
	SHOAL_CHANGES_FAULTS=100 SHOAL_CHANGES_MIB=500 SHOAL_CHANGES_REGIONS=10000 SHOAL_CHANGES_CLIENTS=100 \
		SHOAL_CHANGES_VERSIONS=1000 SHOAL_CHANGES_CUT_SECONDS=120 SHOAL_CHANGES_IDLE_SECONDS=10 SHOAL_CHANGES_TIMED=1 \
		go test -count=1 -timeout 60m -v ./test/changes
	SHOAL_IDLE_REGIONS=10000 SHOAL_IDLE_SECONDS=20 SHOAL_SCHEDULER_GONE=60 $(FIGURES) '^TestIdleTransactions$$'

# Gets at a fixed rate alone and beside 32 scanning clients: latencies inside the stores; a minute. FAIR is the duration beside the
# scans.
FAIR = 8s
fairness:
	SHOAL_FAIRNESS=$(FAIR) go test ./test/fairness -count=1 -timeout 0 -v -run GetsBesideScans

# Gets of a client with resource control: their duration with and without it, and no failure while the scheduler is frozen for FROZEN.
FROZEN = 60s
default-group:
	SHOAL_SCHEDULER_FROZEN=$(FROZEN) go test ./test/txn -count=1 -timeout 0 -v -run 'TestOnProcesses/GroupsWithoutTheScheduler'

# How fast a region's data moves from disk to disk; SHOAL_RATE_MIB sets the amount.
snapshot-rate:
	go test ./kv/node -run '^$$' -bench SnapshotRate -benchtime 3x

# Quorum writes of 64 clients through a spool, and the same transactions without one; a minute.
spool-rate:
	go test ./cmd/shoal -run '^$$' -bench '^BenchmarkSpool$$' -benchtime 1x

# A region's majority is down for five minutes under 200 writes a second, and the spool that keeps them is killed ten times.
OUTAGE = 5m
spool-outage:
	SHOAL_SPOOL_OUTAGE=$(OUTAGE) go test -count=1 -timeout 30m -v -run '^TestSpoolOutage$$' ./cmd/shoal

# --- many regions, on three stores of this machine --------------------------------------------------------------------

.PHONY: idle-cost bench-regions failover-time split-stall

FIGURES = go test -count=1 -timeout 60m -v ./test/robustness -run

# CPU and memory of 2,000 regions without work, over a minute: with raw keys, and with transactions.
idle-cost:
	SHOAL_IDLE_REGIONS=2000 SHOAL_IDLE_SECONDS=60 SHOAL_SAFE_SECONDS=10 $(FIGURES) '^TestIdle'

# CPU of a get and of a put over 1 to 1,000 regions of one store. SHOAL_BENCH_STORES=3 uses three stores.
bench-regions:
	SHOAL_BENCH_REGIONS=1,10,100,1000 SHOAL_BENCH_STORES=$(or $(SHOAL_BENCH_STORES),1) SHOAL_BENCH_SECONDS=2 \
		SHOAL_BENCH_ROUNDS=3 $(FIGURES) '^TestManyRegionsThroughput$$'

# From a SIGKILL of the leader's store to the first write, fifty times with one region and with a hundred.
failover-time:
	SHOAL_FAILOVER_KILLS=50 SHOAL_FAILOVER_REGIONS=100 $(FIGURES) '^TestFailoverTime$$'

# How long writers wait for a region that splits, twenty times.
split-stall:
	SHOAL_SPLIT_REGIONS=21 $(FIGURES) '^TestSplitStall$$'

# --- long tests under load --------------------------------------------------------------------------------------------

.PHONY: failovers kills-tls rolling-restart restarts moved-machines many-regions bank paused-store memory-limit backup power-cuts

LONG = go test -count=1 -v -timeout

# Fifty leaders of a scheduler group are killed, one after the other; ten minutes.
failovers:
	SHOAL_FAILOVERS=50 $(LONG) 60m ./test/failover

# The raft log loses its power 1,000 times in memory, and 1,000 times on a file system in a loop device. It needs Linux and root.
MKFS = mkfs.ext4
power-cuts:
	$(LONG) 20m -tags mounts ./kv/raftstore/segmentlog -run 'Anywhere$$' -cuts 1000 -mkfs $(MKFS)

# Stores are killed under load, with TLS on every port.
kills-tls:
	SHOAL_KILLS=20 $(LONG) 20m -run '^TestKillStoresWithTLS$$' ./test/robustness

# All stores and schedulers are restarted under half of the highest load, with raw keys and with transactions. No request fails
# or takes longer than half a second.
rolling-restart:
	SHOAL_RESTART_LIMIT=500ms $(LONG) 10m -run '^TestRollingRestart$$' ./test/operating

# All processes are restarted ten times under one-phase commits, and ten times under asynchronous ones. No commit is undetermined.
restarts:
	SHOAL_RESTARTS=10 $(LONG) 60m -run '^TestRestartsLoseNoCommit$$' ./test/operating

# Three times all machines get other addresses, first one by one and then all at once.
moved-machines:
	SHOAL_MOVES=3 $(LONG) 30m -run '^TestMovedMachines$$' ./test/robustness

# 64 MB into at least 40 regions of 1 MiB, by 32 clients; every store is killed in turn.
many-regions:
	SHOAL_MEGABYTES=64 $(LONG) 20m -run '^TestManyRegions$$' ./test/robustness

# Money moves between 64 accounts for ten minutes, while a store is killed every 20 seconds and regions split, merge and move. Every
# snapshot has the same total.
bank:
	SHOAL_BANK_SECONDS=600 SHOAL_BANK_EVERY=20 $(LONG) 40m -run '^TestBank$$' ./test/robustness

# A store is suspended for ten minutes under 64 clients. Regions and logs stay within their limits, and the store needs at most one
# snapshot for each region afterwards.
paused-store:
	SHOAL_PAUSE=10m $(LONG) 30m -run '^TestPausedStore$$' ./test/robustness

# A store with 192 MiB of memory, and 256 clients that write and read 64 MiB at once: its highest resident memory.
memory-limit:
	SHOAL_MEMORY_CLIENTS=256 $(LONG) 10m -run '^TestMemoryLimit$$' ./test/robustness

# 2 GiB of three stores are backed up under load, and restored into five; about 10 GB of disk.
backup:
	SHOAL_BACKUP_MIB=2048 $(LONG) 60m -run '^TestBackup$$' ./test/robustness

# --- placement, with real processes under load: how long each step takes; about 15 GB of disk -------------------------

.PHONY: placement placement-failovers placement-zones

PLACEMENT = SHOAL_PLACEMENT_KIB=24576 $(LONG) 60m ./test/robustness -run

# 2 GiB on three stores; two more join, one is deleted and drained, and one is lost.
placement:
	SHOAL_PLACEMENT_MIB=2048 $(PLACEMENT) '^TestPlacement$$'

# The same under three schedulers, whose leader is killed every 20 seconds, for ten minutes at least, while stores are lost and
# return.
placement-failovers:
	SHOAL_PLACEMENT_MIB=2048 SHOAL_PLACEMENT_EVERY=20 SHOAL_PLACEMENT_KILLS=30 $(PLACEMENT) '^TestPlacementThroughFailovers$$'

# Six stores in three zones; the stores of a zone are killed.
placement-zones:
	SHOAL_PLACEMENT_MIB=512 SHOAL_PLACEMENT_KIB=6144 $(LONG) 20m ./test/robustness -run '^TestPlacementByZones$$'
