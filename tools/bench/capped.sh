#!/usr/bin/env bash
# Measures clusters whose stores are each capped at a small share of a core, so that one machine can show what more
# stores add: capped.sh [PART...], by default all parts. It needs root, to create and remove control groups.
#
#   stores   transfers in 36 regions on three and on nine stores in turns, with 32 clients for each store
#   ceiling  the same transfers in turns in one cluster of three stores, in three such clusters at once, and on nine stores.
#            The three clusters share only the machine, so they show how much it lets three times the stores gain
#   balance  a new cluster of six stores without any setting, under uniform transfers and then under zipfian gets
#   repair   the p99 of transfers at a fixed rate, before and while the replicas of a lost store are rebuilt
#
# The environment may set:
#
#   CORES   the cap of a store: 0.16. In stores and ceiling it is 0.12, so that two cores have room for the clients
#   PERIOD  the milliseconds in which a store gets its share: 10. Linux requires a share of at least 1 ms
#   RUN     the seconds of one figure: 10 in stores and ceiling, 30 in balance and 60 in repair
#   TURNS   the turns of stores and ceiling: 21
#   ROUNDS  the figures of each load of balance: 20
#   COUNTS  the numbers of stores in stores: "3 9"
#   REGIONS the number of regions in repair: 192
#   WEIGHT  the stores' CPU weight beside other processes: 1000, so that they get their quotas before the clients run
set -euo pipefail
export LC_ALL=C
turns=${TURNS:-21} rounds=${ROUNDS:-20} weight=${WEIGHT:-1000} keys=100000
# shellcheck source=tools/bench/clusters.sh
source "$(dirname "${BASH_SOURCE[0]}")/clusters.sh"
needs curl jq renice
[[ ${PERIOD:=10} =~ ^[1-9][0-9]{0,2}$ ]] || fail "PERIOD is $PERIOD. It must be a whole number of milliseconds, from 1 to 999."
period=$((PERIOD * 1000))
[[ ${CORES:-1} =~ ^[0-9]+(\.[0-9]+)?$ ]] || fail "CORES is $CORES. It must be a number such as 0.16."
stores=() groups=() cgroups=/sys/fs/cgroup
[ -e $cgroups/cgroup.controllers ] || cgroups+=/cpu # version 1
trap 'stop_capped; rm -rf "$work"' EXIT

stop_capped() {
	{ kill -KILL "${started[@]}" || true; stop_clusters; } 2>/dev/null # capped stores would take long to hand over
	[ ${#groups[@]} = 0 ] || rmdir "${groups[@]}"
	stores=() groups=()
}

# cap CORES limits each store.
cap() {
	local group quota
	quota=$(jq -n "$1 * $period | round")
	for group in "${groups[@]}"; do
		if [ -e "$group/cpu.max" ]; then
			echo "$quota $period" >"$group/cpu.max"
			echo "$weight" >"$group/cpu.weight"
		else
			echo $period >"$group/cpu.cfs_period_us"
			echo "$quota" >"$group/cpu.cfs_quota_us"
			echo $((weight * 1024 / 100)) >"$group/cpu.shares"
		fi
	done
}

exec_in_group() {
	echo $BASHPID >"$1/cgroup.procs"
	exec "${@:2}"
}

# start_capped N CORES starts a scheduler, and N stores in control groups of their own.
start_capped() {
	offset=$((offset + 100))
	local n port=$((2379 + offset)) host=127.0.0.1
	stores=()
	for n in $(seq "$1"); do
		mkdir "$cgroups/shoal-$$-$port-$n" ||
			fail "This measurement needs root, and control groups with the controller cpu."
		groups+=("$cgroups/shoal-$$-$port-$n")
	done
	cap "$2"
	pd[capped]=$host:$port
	start $port "$shoal" scheduler --data-dir "$work/$port" --client-urls http://$host:$port \
		--peer-urls http://$host:$((port + 1))
	for n in $(seq "$1"); do
		start "$port-$n" exec_in_group "$cgroups/shoal-$$-$port-$n" "$shoal" store --pd $host:$port \
			--data-dir "$work/$port-$n" --addr $host:$((port + 2 * n)) --status-addr $host:$((port + 2 * n + 1))
		stores+=("${started[-1]}")
	done
	await_stores capped "$1"
}

bank() { "$shoal" bench txn --pd "${pd[capped]}" --client shoal --keys $keys -q -o json "$@"; }
load() { bank --warmup 0s --duration 1ms "$@" >/dev/null; }

# total NAME prints a figure of the result of transfers, and fails if one of them has failed.
total() { jq ".total | if .errors > 0 then error(\"transfers have failed\") else .$1 | round end"; }
# figure NAME FLAG... runs transfers, and prints such a figure.
figure() { bank --loaded "${@:2}" | total "$1"; }
# transfers [N] prints the rate of a cluster of N stores, by default as many as are in stores.
transfers() { figure per_second --clients $((32 * ${1:-${#stores[@]}})) --warmup 1s --duration $((run - 1))s; }
zipfian_gets() { bin/zipfgets -pd "${pd[capped]}" -keys $keys -clients $((32 * ${#stores[@]})) -duration "${run}s"; }

# start_divided N REGIONS [FLAG...] starts N stores, and caps them when the accounts are spread evenly.
start_divided() {
	start_capped "$1" 1
	divide_accounts capped $keys "$2"
	load "${@:3}"
	cap "$cores"
}

cpu_ticks() { for store in "${stores[@]}"; do awk '{print $14 + $15}' "/proc/$store/stat"; done; }
heading() { printf '\n%-18s %10s %7s %7s %14s  %s\n' "$1" 'per second' '÷ first' regions 'busiest ÷ mean' '% of each cap'; }

# row LABEL LOAD runs a load, and prints its rate and the stores' CPU time. It sets rate, and first if that is empty.
row() {
	local before began=$EPOCHREALTIME
	before=$(cpu_ticks)
	rate=$("$2")
	first=${first:-$rate}
	printf '%-18s %10d %7.2f %7d ' "$1" "$rate" "$(jq -n "$rate / $first")" "$(api capped regions | jq .count)"
	paste <(echo "$before") <(cpu_ticks) | awk -v cap="$(jq -n "$cores * ($EPOCHREALTIME - $began) * $(getconf CLK_TCK)")" '
		{used = $2 - $1; sum += used; if (used > most) most = used; each = each sprintf(" %3d", 100 * used / cap)}
		END {printf "%14.2f %s\n", most * NR / sum, each}'
}

# medians NAME FILE summarizes the turns in a file. Each line has a rate and the rate with which it is compared.
medians() {
	jq -rs --arg name "$1" 'def median: sort[(length - 1) / 2 | floor];
		"\($name): median rate \(map(.[0]) | median), median ratio \(map(.[0] / .[1]) | median * 100 | round / 100)"' "$2"
}

# A shared machine's speed can change by a third within a minute, so the turns are many and short.
part_stores() {
	local count first turn pids=() counts=${COUNTS:-3 9}
	for count in $counts; do
		start_divided "$count" 36
		run=10 transfers >/dev/null
		pd[$count]=${pd[capped]} pids[count]=${stores[*]}
	done
	heading transfers
	for turn in $(seq "$turns"); do
		first=
		for count in $counts; do
			pd[capped]=${pd[$count]}
			read -ra stores <<<"${pids[count]}"
			row "turn $turn, $count stores" transfers
			echo "[$rate, $first]" >>"$work/$count.turns"
		done
	done
	for count in $counts; do medians "$count stores" "$work/$count.turns"; done
	stop_capped
}

# transfers_in N CLUSTER... prints the sum of the rates of clusters of N stores that run at the same time.
transfers_in() {
	local cluster job jobs=()
	rm -f "$work"/*.rate
	for cluster in "${@:2}"; do
		pd[capped]=${pd[$cluster]}
		transfers "$1" >"$work/$cluster.rate" &
		jobs+=($!)
	done
	for job in "${jobs[@]}"; do wait "$job" || return; done
	jq -s add "$work"/*.rate
}

# A cap limits CPU time, but a busy machine does less in that time, because its cores share caches and memory. That effect
# changes from minute to minute, so the nine stores run in the same turns.
part_ceiling() {
	local cluster turn alone together nine clusters=(a b c)
	start_divided 9 36
	run=10 transfers >/dev/null
	pd[nine]=${pd[capped]}
	for cluster in "${clusters[@]}"; do
		start_divided 3 36
		pd[$cluster]=${pd[capped]}
	done
	run=10 transfers_in 3 "${clusters[@]}" >/dev/null
	printf '\n%-18s %12s %15s %12s\n' 'transfers a second' 'one cluster' 'three clusters' 'nine stores'
	for turn in $(seq "$turns"); do
		alone=$(transfers_in 3 "${clusters[turn % 3]}")
		together=$(transfers_in 3 "${clusters[@]}")
		nine=$(transfers_in 9 nine)
		printf '%-18s %12d %15d %12d\n' "turn $turn" "$alone" "$together" "$nine"
		echo "[$together, $alone]" >>"$work/together.turns"
		echo "[$nine, $alone]" >>"$work/nine.turns"
		echo "[$nine, $together]" >>"$work/share.turns"
	done
	medians 'three clusters ÷ one' "$work/together.turns"
	medians 'nine stores ÷ one cluster' "$work/nine.turns"
	medians 'nine stores ÷ three clusters' "$work/share.turns"
	stop_capped
}

part_balance() {
	local load round first
	start_capped 6 1
	load
	cap "$cores"
	sleep 16 # a store reads its quota every 15 s, and would be slower in the first figure without knowing it
	for load in transfers zipfian_gets; do
		first=
		heading "${load/_/ }"
		for round in $(seq "$rounds"); do row "until $((round * run)) s" $load; done
		ctl capped explain balance
	done
	stop_capped
}

# await_empty STORE waits until a store has no replica, for at most ten minutes. Each look takes tens of milliseconds of
# CPU time. At the usual priority it would delay more than one in a hundred transfers, and only those during the repair.
await_empty() (
	local began=$SECONDS
	renice -n 19 -p $BASHPID >/dev/null
	while holds capped "store/$1" '.status.region_count > 0' && ((SECONDS - began < 600)); do sleep 1; done
)

# p99_of_repair STORE FLAG... declares a killed store lost, and prints the p99 of transfers until it has no replica left.
p99_of_repair() {
	local job
	"$shoal" bench txn --pd "${pd[capped]}" --client shoal --keys "$keys" -q -o json --loaded "${@:2}" --duration 15m \
		>"$work/repair.json" &
	job=$!
	sleep 1 # the warm-up
	ctl capped config set max-store-down-time 10s >/dev/null
	await_empty "$1"
	kill $job # it prints the result of the time so far
	wait $job || return
	holds capped "store/$1" '.status.region_count // 0 | . == 0' || fail "$(ctl capped explain balance)"
	total p99_us <"$work/repair.json"
}

# The regions exceed 1 MiB, so the stores' limits apply. The figures omit the elections after the kill.
# All stores flush and compact at about the same time, every 45 seconds at 250 transfers a second. A shorter figure would
# mostly show whether that time fell into it. So there are enough regions for a repair of a minute.
part_repair() {
	local lost before without during replicas began rate keys=300000
	rate=$(jq -n "$cores * 312.5 | round")
	local flags=(--value-size 1024 --rate "$rate" --clients 64 --warmup 1s)
	start_divided 6 "${REGIONS:-192}" --value-size 1024
	figure p99_us "${flags[@]}" --duration 10s >/dev/null
	retry holds capped operators 'length == 0'
	before=$(figure p99_us "${flags[@]}" --duration "${run}s")
	printf '\np99 of %d transfers a second on six stores: %.1f ms\n' "$rate" "${before}e-3"
	lost=$(store_at capped "127.0.0.1:$((2379 + offset + 2))")
	{ kill -KILL "${stores[0]}"; wait "${stores[0]}" || true; } 2>/dev/null
	retry holds capped "store/$lost" '.store.state_name != "Up"'
	without=$(figure p99_us "${flags[@]}" --duration "${run}s")
	printf 'on five stores, before the repair: %.1f ms\n' "${without}e-3"
	replicas=$(api capped "store/$lost" | jq .status.region_count) began=$SECONDS
	during=$(p99_of_repair "$lost" "${flags[@]}")
	printf 'during the repair of %d replicas in %d s: %.1f ms, %.2f times as much as on six stores\n' "$replicas" \
		$((SECONDS - began)) "${during}e-3" "$(jq -n "$during / $before")"
	stop_capped
}

[ $# -gt 0 ] || set -- stores ceiling balance repair
for part; do
	declare -F "part_$part" >/dev/null || fail "There is no part $part: choose stores, ceiling, balance or repair."
	[ "$part" != balance ] || [ -x bin/zipfgets ] || fail "bin/zipfgets is missing. make measure NAME=capped builds it."
done
for part; do
	case $part in
	stores | ceiling) cores=${CORES:-0.12} run=${RUN:-10} ;;
	repair) cores=${CORES:-0.16} run=${RUN:-60} ;;
	*) cores=${CORES:-0.16} run=${RUN:-30} ;;
	esac
	(($(jq -n "$cores * $period | round") >= 1000)) ||
		fail "$cores cores are less than 1 ms in $PERIOD ms, which Linux refuses. Raise CORES or PERIOD."
	printf '\nIn the part %s, each store may use %s cores.\n' "$part" "$cores"
	"part_$part"
done
