#!/usr/bin/env bash
# Runs a measurement of the manual: make measure NAME=loads FLAGS="--turns 5". Measure on an idle machine.
#
#   benchmarks     single loads beside pgbench and etcd; 55 minutes; FLAGS=--help lists its flags
#   postgresql     its transactions, also with client-go's options
#   shop           an application's twelve loads beside PostgreSQL and MongoDB, or beside another build; 20 minutes;
#                  FLAGS=--help explains it
#   bulk           import, export, backup, restore and a watch's catch-up beside COPY and pg_dump, with 100,000 and
#                  ten million rows; an hour, and 20 GB of disk; FLAGS=--help explains it
#   counts         the stores' work for one operation of each of these loads: requests, raft entries, syncs, searches,
#                  writes, bytes in tables, allocations and CPU time; three minutes
#   cold           three of these loads beside PostgreSQL, on data of ten times the cache, with 1 ms added to each read
#                  of the disk; seven minutes; FLAGS="python python-cached" compares it with cached data instead
#   shares         how many cores a store can use: the shares of its busiest goroutine and lock; three minutes;
#                  FLAGS=--help explains it
#   regions        writes and transactions in many regions, with raft's work for each; FLAGS="--baseline FILE"
#   guards         this build beside an earlier one where larger batches could harm: a lone client, the p99, and twelve
#                  stores; FLAGS=FILE names that build; 15 minutes
#   failover       the longest wait of any call of package shoal when a process fails; 30 minutes; the environment may set
#                  FAULTS="store-killed store-hangs scheduler-killed scheduler-hangs", TRIALS=10, REGIONS="6 1100", and
#                  SHOAL_BIN, which names other servers for this tree's client
#   soak           memory, goroutines and files of the servers during a steady load with faults; two hours
#   aged           scans of keys with 50 versions, and what they cost the writers of those keys; FLAGS="--baseline FILE"
#   network        the round trips in a row of each operation, and the rate of a snapshot for a distant store
#   capped         stores with a CPU quota: what more stores add, the balance of load, and the p99 during a repair;
#                  needs root; 45 minutes; FLAGS="stores ceiling balance repair" selects parts
#   growth         the cost of an operation by clients, values, regions and keys
#   encryption     the servers' CPU time with encryption at rest and without, for 128 bytes and 16 KiB; five minutes
#   large          10,000,000 keys of 1 KiB with 2 GiB of memory for each store; an hour, and 20 GB of disk
#   aging          fifteen runs of the bank of one minute each, which show the cost of old versions and of gc
#   scale          this build beside an earlier one, on large and old data; without FLAGS, it lists its parts
#   client         package shoal beside client-go: transfers in one region and in 18, and gets and writes beside etcd too
#   pieces         the Go benchmarks of each step of a request, for benchstat; FLAGS="-bench Router" selects some
#   snapshot-rate  how fast a region's data moves from disk to disk
#   http           the HTTP gateway beside etcd's JSON gateway; needs wrk and etcd; FLAGS="SECONDS TURNS KEYS"
#   leases         grants, renewals and handovers of a lock beside etcd; needs etcd; FLAGS="-living N" keeps N leases alive
#
# FLAGS are passed to the measuring program: `shoal bench compare` for growth, encryption, large and client.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
name=${1:-}
shift || true

compare() { bin/shoal bench compare --turns 5 --rounds 1 --duration 10s --warmup 2s "$@"; }

case $name in
benchmarks | postgresql | regions | guards | aged | network | growth | encryption | large | aging | scale | client | http | \
	leases | capped | shop | bulk | counts | cold | shares)
	make -s build
	;;
esac
case $name in
postgresql)
	tools/bench/benchmarks.sh --only 'bank|get|scan|ten-keys|add' --modes yes --results bin/postgresql.jsonl "$@"
	;;
regions) tools/bench/benchmarks.sh --only 'large-bank.*|txn-200|raw-500|raw-3000' --results bin/regions.jsonl "$@" ;;
aged) tools/bench/benchmarks.sh --only 'aged-.*' --results bin/aged.jsonl "$@" ;;
benchmarks | guards | network | scale | http | leases | shop | bulk | counts | shares) "tools/bench/$name.sh" "$@" ;;
cold)
	[ $# -gt 0 ] || set -- shoal postgresql
	CUSTOMERS=600000 CACHE=16 DELAY=1ms LOADS='^(get/64|get-20/16|transfer/64)$' tools/bench/shop.sh "$@"
	;;
failover)
	[ -n "${SHOAL_BIN:-}" ] || make -s build
	SHOAL_BIN=$(realpath -e "${SHOAL_BIN:-bin/shoal}") SHOAL_TEST_SIZE=full \
		go test -vet=off -tags badger,e2e -count=1 -timeout 0 -v -run TestFailoverOfPackageShoal "$@" ./test/e2e/failover
	;;
soak) make -s test-long NAME=TestSoak FLAGS="$*" ;;
capped)
	go build -o bin/zipfgets ./tools/bench/zipfgets
	tools/bench/capped.sh "$@"
	;;
client)
	compare --clients 1,64 --keys 10000 --peers own,shoal --workload bank "$@"
	compare --clients 1,64 --keys 10000 --peers own,shoal --workload bank --regions 18 "$@"
	compare --clients 1,64 --keys 10000 --peers own,shoal,etcd --workload txn "$@"
	;;
growth)
	for point in "--clients 256,1,4,16,64,1024" "--clients 256 "{--value-size={1024,16384},--regions={8,48,500}} \
		"--clients 256 --keys="{10000,1000000}; do
		# shellcheck disable=SC2086 # a point is several arguments
		compare --peers shoal $point "$@"
	done
	;;
encryption)
	for load in "--value-size 128" "--value-size 16384 --keys 5000"; do
		# shellcheck disable=SC2086 # a load is several arguments
		compare --peers shoal,encrypted --clients 64 --turns 7 --rounds 1 --duration 2500ms $load "$@"
	done
	;;
large)
	echo 'memory-usage-limit = "2GiB"' >bin/large.toml
	compare --peers shoal --clients 64 --turns 1 --rounds 1 --duration 15m --keys 10000000 --value-size 1024 \
		--kv.config bin/large.toml "$@"
	;;
aging)
	BENCH=$(for n in $(seq 15); do echo "txn --quiet --seed $n --duration 1m $([ "$n" = 1 ] || echo --loaded) $*;"; done) \
		tools/bench.sh
	;;
pieces)
	go test -run '^$' -bench . -skip DestroyedRegions -benchmem -benchtime 200ms -count 6 "$@" ./raft ./rpc ./kv/keys \
		./kv/{server,commands,request,test_raftstore} ./scheduler/cluster ./kv/raftstore/{.,logstore,machine,machine/apply,transport}
	;;
snapshot-rate) go test ./kv/node -run '^$' -bench SnapshotRate -benchtime 3x "$@" ;;
*)
	sed -n '2,/^set /s/^# \{0,1\}//p' tools/measure.sh
	[ -z "$name" ] || { echo "There is no measurement $name." >&2; exit 2; }
	;;
esac
