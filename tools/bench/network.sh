#!/usr/bin/env bash
# Shows what a network costs: network.sh [round-trips] [snapshot]. Neither needs an idle machine.
#
#   round-trips  counts the round trips in a row of package shoal's operations. Each takes so long that a latency
#                divided by it is the count, which includes those between the stores.
#   snapshot     measures the rate at which a replica 60 ms away receives a region, and the same at 2 ms
set -euo pipefail
# shellcheck source=tools/bench/clusters.sh
source "$(dirname "${BASH_SOURCE[0]}")/clusters.sh"
needs etcd curl jq
go build -o bin/ ./tools/bench/delayproxy ./tools/bench/leasebench
slow_ms=50

# count NAME FLAG... prints the round trips of a workload of `shoal bench txn`.
count() {
	"$shoal" bench txn --pd "${pd[slow]}" --client shoal --clients 1 --warmup 1s --duration 2s -q -o json "${@:2}" |
		jq .total.p50_us/1000 | print_count "$1"
}

print_count() { awk -v name="$1" -v ms=$slow_ms '{printf "%-28s %4.1f round trips\n", name, $1 / ms}'; }

first_region() { curl -fsS "${pd[$1]}/pd/api/v1/regions" | jq '.regions[0].id'; }

round_trips() {
	start_delayed_shoal slow $slow_ms
	count get --keys 100 --workload read
	count 'db.Scan of ten' --keys 100 --workload list
	count 'scan of ten in a View' --keys 100 --workload scan
	count put --workload insert
	count add --prefix add/ --keys 1 --workload add
	count 'transfer in one region' --prefix bank/ --keys 2
	count 'the same, 64 clients' --prefix bank/many/ --clients 64
	start_etcd # leasebench needs it
	bin/leasebench -pd "${pd[slow]}" -etcd "${url[etcd]}" -handovers -json -turns 1 -time 3s |
		jq 1000/.shoal.rate | print_count 'handover of a lock'
	ctl slow region split "$(first_region slow)" bank/0000000000000000001 >/dev/null
	# A transfer often meets the lock that the previous one is still releasing, which adds to its count.
	count 'transfer between two' --prefix bank/ --keys 2 --loaded
	stop_clusters
}

# snapshots_received PORT prints the count of the store with that status port.
snapshots_received() {
	curl -fsS "127.0.0.1:$1/metrics" | awk '/^tikv_server_snapshot_transfer_total.*"ok".*"receive"/ {print $2}'
}
has_received_more() { [ "$(snapshots_received "$1")" -gt "$2" ]; }

# snapshot_at MS removes the distant replica of a region, and adds it again. Half of each value compresses.
snapshot_at() {
	local mib=300 store region before began
	start_delayed_shoal far 2 "$1"
	store=$(store_at far "127.0.0.1:$((2392 + offset))") region=$(first_region far)
	ctl far config set replica-schedule-limit 0 >/dev/null
	ctl far operator add remove-peer "$region" "$store" >/dev/null
	"$shoal" bench raw --pd "${pd[far]}" --workload read --value-size 16384 --keys $((mib * 64)) --duration 1ms \
		--warmup 0s -q >/dev/null
	before=$(snapshots_received $((2386 + offset))) began=$EPOCHREALTIME
	ctl far operator add add-learner "$region" "$store" >/dev/null
	retry has_received_more $((2386 + offset)) "$before" || fail "The snapshot has not arrived."
	awk "BEGIN {printf \"snapshot at %2d ms: %.0f MiB/s on the link\n\", $1, $mib / 2 / ($EPOCHREALTIME - $began)}"
	stop_clusters
}

[ $# -gt 0 ] || set -- round-trips snapshot
for part; do
	case $part in
	round-trips) round_trips ;;
	snapshot) for ms in 2 60; do snapshot_at $ms; done ;;
	*) sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2 ;;
	esac
done
