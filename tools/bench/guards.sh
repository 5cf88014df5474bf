#!/usr/bin/env bash
# Compares this build with an earlier one under loads that larger batches could harm: guards.sh BASELINE [PART...], by
# default all parts. BASELINE is that build's program. Each build uses its own package shoal, and the builds take turns.
#
#   one       transfers in one region, with one client and with 64
#   regions   transfers in 18 regions with one client and with 512, and the p99 at half of the baseline's capacity
#   twelve    transfers in 36 regions on twelve stores
#
# The environment may set the TURNS (5), the RUN of one figure in seconds (10), and the REGIONS of any part.
set -euo pipefail
export LC_ALL=C
[ -x "${1:-}" ] || { sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2; }
turns=${TURNS:-5} run=${RUN:-10} keys=100000
# shellcheck source=tools/bench/clusters.sh
source "$(dirname "${BASH_SOURCE[0]}")/clusters.sh"
needs curl jq
declare -A binary=([baseline]=$(realpath -e "$1") [shoal]=$shoal)
shift

# start_store BUILD N starts a store of a build's cluster.
start_store() {
	local port=$((${pd[$1]#*:} + 2 * $2))
	start "$1-$2" "${binary[$1]}" store --pd "${pd[$1]}" --data-dir "$work/$1-$2" --addr 127.0.0.1:$port \
		--status-addr 127.0.0.1:$((port + 1))
}

bank() { "${binary[$1]}" bench txn --pd "${pd[$1]}" --client shoal --keys $keys -q -o json "${@:2}"; }

# start_divided STORES REGIONS starts a cluster of each build, whose accounts are spread evenly.
start_divided() {
	local build n regions=${REGIONS:-$2}
	for build in baseline shoal; do
		offset=$((offset + 100))
		pd[$build]=127.0.0.1:$((2379 + offset))
		start "$build" "${binary[$build]}" scheduler --data-dir "$work/$build" --client-urls "http://${pd[$build]}" \
			--peer-urls http://127.0.0.1:$((2380 + offset))
		for n in $(seq "$1"); do start_store $build "$n"; done
	done
	for build in baseline shoal; do
		await_stores $build "$1"
		divide_accounts $build $keys "$regions"
		bank $build --warmup 0s --duration 2s >/dev/null
	done
}

# figure BUILD NAME FLAG... prints a figure of one run, and fails if an operation has failed.
figure() {
	bank "$1" --loaded --warmup 1s --duration "${run}s" --seed $RANDOM "${@:3}" |
		jq "if .total.errors > 0 then error(.first_error) else .total.$2 | round end"
}

median() { sort -n "$work/$1.runs" | sed -n "$(((turns + 1) / 2))p"; }
summary() { echo "$(median "$1") ($(sort -n "$work/$1.runs" | sed -n '1p;$p' | paste -sd-))"; }

# row LABEL FUNCTION ARGUMENT... calls the function for the builds in turns, and prints their medians and extremes.
row() {
	local turn build
	rm -f "$work"/*.runs
	for turn in $(seq "$turns"); do
		for build in $(in_order baseline shoal); do "$2" "$build" "${@:3}" >>"$work/$build.runs"; done
	done
	printf '%-50s %26s %26s %6.2f\n' "$1" "$(summary baseline)" "$(summary shoal)" \
		"$(jq -n "$(median shoal) / $(median baseline)")"
}

part_one() {
	start_divided 3 1
	row 'one region, a lone client: median in us' figure p50_us --clients 1
	row 'one region: transfers per second' figure per_second
}

part_regions() {
	local workload half
	start_divided 3 18
	row 'a lone client: median in us' figure p50_us --clients 1
	row '512 clients: transfers per second' figure per_second --clients 512
	for workload in read bank; do
		half=$(($(figure baseline per_second --workload $workload) / 2))
		row "$workload at $half per second: p99 in us" figure p99_us --workload $workload --rate $half
	done
}

part_twelve() {
	start_divided 12 36
	row 'twelve stores: transfers per second' figure per_second
}

[ $# -gt 0 ] || set -- one regions twelve
for part; do declare -F "part_$part" >/dev/null || fail "There is no part $part: choose one, regions or twelve."; done
printf '%-50s %26s %26s %6s\n' '' baseline 'this build' ratio
for part; do
	"part_$part"
	stop_clusters
done
