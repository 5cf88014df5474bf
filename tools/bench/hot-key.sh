#!/usr/bin/env bash
# Adds to one key with 64 clients of package shoal: hot-key.sh [RUNS [DURATION [MEMORY]]], by default 10 runs of 1m with
# a limit of 1GiB for each store. Each add leaves a version, so a store that cannot keep up slows down or grows.
set -euo pipefail
runs=${1:-10} duration=${2:-1m} memory=${3:-1GiB}
# shellcheck source=tools/bench/clusters.sh
source "$(dirname "${BASH_SOURCE[0]}")/clusters.sh"
needs curl jq
echo "memory-usage-limit = \"$memory\"" >"$work/store.toml"
start_shoal hot --kv.config "$work/store.toml"

add() { "$shoal" bench txn --pd "${pd[hot]}" --client shoal --workload add --keys 1 --warmup 0s -q -o json "$@"; }

# store_mib METRIC prints a metric of each store in MiB.
store_mib() {
	curl -fsS "127.0.0.1:$((20180 + offset))/metrics" "127.0.0.1:$((20181 + offset))/metrics" \
		"127.0.0.1:$((20182 + offset))/metrics" | awk -v name="$1" '$1 == name {printf "%5d", $2 / 2^20}'
}

add --duration 1ms >/dev/null
echo "Each store may use $memory."
printf '%3s %10s %7s %7s %6s %15s %15s\n' run 'per second' '÷ first' 'p99 ms' errors 'MiB in use' 'MiB resident'
for run in $(seq "$runs"); do
	add --loaded --duration "$duration" >"$work/$run.json"
	jq -rs '.[0].total.per_second as $first | .[1].total | [.per_second, .per_second / $first, .p99_us / 1000, .errors] | @tsv' \
		"$work/1.json" "$work/$run.json" | awk -v run="$run" '{printf "%3d %10d %7.2f %7.1f %6d ", run, $1, $2, $3, $4}'
	echo "$(store_mib tikv_server_memory_used_bytes) $(store_mib process_resident_memory_bytes)"
done
