#!/usr/bin/env bash
# Shows how many cores a store can use: shares.sh [LOAD...], by default order/32 transfer/64 get/64 of the shop.
# Stores and client run with GOMAXPROCS=16. For each load, it prints the share of the busiest store's CPU time that
# single goroutines use, and the share that is spent while a lock is held. A largest share of 1/12 allows at most twelve
# cores. A machine with fewer cores shows these bounds too.
#
# Each store records an execution trace and a CPU profile together, so that the trace has the goroutine and the stack
# of 100 samples for each second of CPU time. A share of 0.1 among 1,000 samples has a standard error of 0.01.
#
# - The samples of Go's scheduler and of the tracer do not count. Idle threads search for work, most of all with more
#   threads than cores, and that time would make all shares seem smaller. System calls and the collector count.
# - A sample is under a lock if the source code of a function on its stack calls Lock before the present line, and no
#   Unlock after that. Methods named lock and unlock count as these calls, and read locks do not. All mutexes of one
#   field count as one lock, so divide the share of a sharded lock by the number of its busy shards.
# - A goroutine that lives shortly, such as that of a compaction, has a small share even if only one runs at a time.
#   So each row also has the share of all goroutines of its function.
#
# The environment may set the CORES (16), the RUN of one load in seconds (30) and the number of ROWS (5). SHOAL_BIN
# names another build, and SOURCE its checkout. SHOP_BIN names a built tools/bench/shop.
set -euo pipefail
export LC_ALL=C
[[ ${1:-} != -* ]] || { sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2; }
[ $# -gt 0 ] || set -- order/32 transfer/64 get/64
run=${RUN:-30} here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=tools/bench/clusters.sh
source "$here/clusters.sh"
needs curl jq

shop=${SHOP_BIN:-$work/loads}
[ -n "${SHOP_BIN:-}" ] || GOWORK=off go -C "$here/shop" build -o "$shop" .
GOWORK=off go -C "$here/shares" build -o "$work/shares" .

echo "starting and filling the cluster" >&2
echo 'server.enable-pprof = true' >"$work/store.toml"
GOMAXPROCS=${CORES:-16} start_shoal shop --kv.config "$work/store.toml"
divide_shop shop
"$shop" shoal "${pd[shop]}" fill

for load; do
	GOMAXPROCS=${CORES:-16} "$shop" -warmup 1s -duration $((run + 2))s shoal "${pd[shop]}" "$load" >"$work/rate" &
	running=($!)
	sleep 2
	for store in $(api shop stores | jq -r '.stores[].store.status_address'); do
		for kind in profile trace; do
			curl -fsS "$store/debug/pprof/$kind?seconds=$run" -o "$work/${store##*:}.$kind" &
			running+=($!)
		done
	done
	for id in "${running[@]}"; do wait "$id"; done
	printf '%s, %.0f a second: ' "$load" "$(jq .rate "$work/rate")"
	"$work/shares" -source "${SOURCE:-.}" -top "${ROWS:-5}" "$work"/*.trace
done
