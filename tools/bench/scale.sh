#!/usr/bin/env bash
# Compares two builds on large and old data: make measure NAME=scale FLAGS="BASELINE PART...".
#
#   fresh    one region with 1 and with 256 clients, and hot keys
#   old      absent keys, short and long scans: fresh, before gc and after gc
#   large    5,000,000 accounts: the bank, leaders together, a pass of gc, and gets with a fifth of the memory
#   regions  raw puts and gets in 48 and in 500 regions
#   values   puts of 16 KiB
#   aging    the bank after 15 minutes
#   stores   the busiest of 3, 6 and 12 stores; without the baseline
#   queue    an hour of a queue at a fixed rate; without the baseline
#
# A row has the servers' CPU time for an operation: the medians of RUNS=5 runs of DURATION=10s, and their ratio. The
# clusters of both builds work at the same time, so that any other load of the machine affects them equally.
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2; }
shoal=$(realpath -e "${SHOAL_BIN:-bin/shoal}") runs=${RUNS:-5} duration=${DURATION:-10s} port=${PORT_OFFSET:-7200}
declare -A binary=([baseline]=$(realpath -e "$1") [shoal]=$shoal) offset=([baseline]=$port [shoal]=$((port + 100)))
shift
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")") dir=$(mktemp -d) builds=() playgrounds=()
cd "$dir"
trap 'stop; rm -rf "$dir"' EXIT
trap 'exit 1' INT TERM

# start starts a playground for each build, on the data that is there.
start() {
	for build in "${builds[@]}"; do
		: >"$build.log"
		"${binary[$build]}" playground --no-http --data-dir "$build" --port-offset "${offset[$build]}" "$@" >"$build.log" 2>&1 &
		playgrounds+=($!)
		until grep -q '^ready' "$build.log"; do
			kill -0 $! 2>/dev/null || { cat "$build.log" >&2 && exit 1; }
			sleep 0.2
		done
	done
}
stop() {
	[ ${#playgrounds[@]} = 0 ] || kill "${playgrounds[@]}" || true
	wait
	playgrounds=()
}
renew() { stop && rm -rf baseline shoal && start "$@"; }

# each runs a command for all builds at the same time. The command finds its cluster in SHOAL_PD.
each() {
	local jobs=() job
	for build in "${builds[@]}"; do
		SHOAL_PD=127.0.0.1:$((2379 + offset[$build])) "$@" >>"$build.out" &
		jobs+=($!)
	done
	for job in "${jobs[@]}"; do wait "$job"; done
}
load() { each "$shoal" bench "$@" -q --duration 1s --warmup 0s; }

# run prints the servers' µs, the rate, the µs of the busiest store and of the scheduler, p99 in ms, and the KiB that
# the servers have read, from files and sockets.
run() {
	local before
	before=$(bytes_read)
	"$shoal" bench "$1" -q -o json --duration "$duration" --warmup 1s --seed "$seed" "${@:2}" >"$build.json"
	READ=$(($(bytes_read) - before)) perl -MJSON::PP -0ne '$r = decode_json($_); $t = $r->{total}; $c = $r->{cost};
		warn "$t->{errors} errors: $r->{first_error}\n" if $t->{errors};
		$n = $t->{operations};
		printf "%.1f %.0f %.2f %.2f %.1f %.1f\n", $c->{servers_us_per_op}, $t->{per_second},
			$c->{cpu}{busiest_store_ns} / 1000 / $n, $c->{cpu}{scheduler_ns} / 1000 / $n, $t->{p99_us} / 1000,
			$ENV{READ} / 1024 / ($n + $t->{per_second})' "$build.json"
}
of_servers() { sed -n "s|^│ s[^│]*│ *\([0-9]*\) │.*|/proc/\1/$1|p" "$build.log" | xargs cat; }
bytes_read() { of_servers io | awk '/^rchar/ {n += $2} END {printf "%.0f", n}'; }
cpu_ms() { of_servers stat | sed 's/.*) //' | awk -v hz="$(getconf CLK_TCK)" '{n += $12 + $13} END {print n * 1000 / hz}'; }
repeat() {
	rm -f ./*.out
	for _ in $(seq "$runs"); do seed=$RANDOM each "$@"; done
}
median() { cut -d ' ' -f "$2" "$1.out" | sort -n | sed -n "$(((runs + 1) / 2))p"; }
ratio() { # name, column
	awk -v name="$1" -v a="$(median baseline "$2")" -v b="$(median shoal "$2")" \
		'BEGIN {printf "| %s | %s | %s | %.3f |\n", name, a, b, a ? b / a : 0}'
}
row() {
	repeat run "${@:2}"
	ratio "$1" 1
}

# collect runs gc, waits until the stores are idle again, and prints their CPU time in ms, less that of idling.
collect() {
	local from before after took ticks=0 began=$SECONDS
	from=$(cpu_ms)
	"$shoal" ctl gc run --keep 1s --timeout 10m >/dev/null
	after=$from
	while [ $((ticks++)) -lt 4 ] || [ $((after - before)) -gt 500 ]; do
		sleep 5
		before=$after after=$(cpu_ms)
	done
	took=$((SECONDS - began))
	sleep 20
	echo $((after - from - took * ($(cpu_ms) - after) / 20))
}

ids() { "$shoal" ctl "$1" -o json | perl -0ne 'print "$1\n" while /"id": *(\d+)/g'; }
compact() { ids store | xargs -n 1 "$shoal" ctl --timeout 10m store compact 2>&1; }

# divide cuts the 100,000 raw keys into regions, and waits for the balancers.
divide() {
	local region
	region=$(ids region | sed -n 1p)
	"$shoal" ctl balancer pause all 10m # a region that is being moved refuses to split
	seq -f 'bench/%012.0f' $((100000 / $1)) $((100000 / $1)) 99999 | sed -n "1,$(($1 - 1))p" |
		xargs -n 50 "$shoal" ctl --timeout 1m region split --txn=false "$region"
	"$shoal" ctl balancer resume all
	"$shoal" ctl store limit all 6000
	"$shoal" bench raw --workload read -q --duration 1s --warmup 0s
	sleep "$2"
}
gather() {
	"$shoal" ctl --pd "127.0.0.1:$((2379 + offset[shoal]))" balancer "$1" gather-leader >/dev/null
	sleep 10
}
puts_and_gets() {
	row "raw puts, $1" raw --workload write "${@:2}"
	row "raw gets, $1" raw --workload read --loaded "${@:2}"
}

part_fresh() {
	renew
	load raw --workload read
	puts_and_gets '1 client' --clients 1
	puts_and_gets '256 clients' --clients 256
	renew
	row 'ten hot keys' txn --workload rmw --keys 10 --pessimistic
	row 'the bank' txn
}

part_old() {
	local absent=(txn --workload absent --prefix a/ --keys 1000000 --value-size 16) scan=(txn --prefix s/ --keys 50000)
	reads() {
		row "absent key, $1" "${absent[@]}" --loaded
		row "scan of 10, $1" "${scan[@]}" --loaded --workload scan
	}
	renew
	load "${scan[@]}" --workload read
	each compact # which removes the dead locks of the load
	reads fresh
	row 'scan of 100' "${scan[@]}" --loaded --workload scan --rows 100
	row 'reverse scan of 100' "${scan[@]}" --loaded --workload reverse --rows 100
	load "${absent[@]}"
	load "${scan[@]}" --workload read --overwrites 2
	reads 'before gc'
	each "$shoal" ctl gc run --keep 1s --timeout 10m
	sleep 75 # most keys are tombstones then, and few of these are compacted
	row 'absent key, near the end of gc' "${absent[@]}" --loaded
	each collect
	reads 'after gc'
}

part_large() {
	local accounts=(txn --prefix bank/ --keys 5000000)
	renew
	load txn --keys 10 # which makes the clusters hold transactions
	"$here/accounts.sh" 5000000 >accounts.csv
	ingest() { "${binary[$build]}" ctl kv import accounts.csv --ingest --quiet; } # the client chooses the regions
	each ingest
	rm accounts.csv
	each collect
	repeat collect
	ratio 'a pass of gc over unchanged keys, in ms' 1
	row 'the bank, 5,000,000 accounts' "${accounts[@]}" --loaded
	gather add
	row 'the same, leaders together' "${accounts[@]}" --loaded
	gather remove
	stop
	echo 'memory-usage-limit = "160MiB"' >small.toml
	start --kv.config small.toml
	sleep 20
	row 'gets of five times the memory' "${accounts[@]}" --loaded --workload read
	ratio 'KiB that such a get reads' 6
}

part_regions() {
	for n in 48 500; do
		renew
		each divide $n 25
		puts_and_gets "$n regions"
		gather add
		puts_and_gets "$n regions, leaders together"
	done
}

part_values() {
	local puts=(raw --workload write --value-size 16384 --keys 5000)
	renew
	repeat run "${puts[@]}" # until blob files are being rewritten
	row 'puts of 16 KiB' "${puts[@]}"
}

part_aging() {
	renew
	each "$shoal" bench txn -q --duration 15m
	row 'the bank after 15 minutes' txn --loaded
}

part_stores() {
	builds=(shoal)
	for n in 3 6 12; do
		renew --kv $n
		each divide 96 $((5 * n))
		for clients in $((128 * n)) 128; do
			repeat run raw --workload write --clients "$clients"
			echo "$n stores, $clients clients: busiest store $(median shoal 3) µs, scheduler $(median shoal 4) µs"
		done
	done
}

part_queue() {
	builds=(shoal)
	renew
	runs=6 duration=10m repeat run txn --workload queue --clients 4 --rate 20
	awk '{print "minutes " 10 * NR - 10 " to " 10 * NR ": p99 " $5 " ms, servers " $1 " µs"}' shoal.out
}

for part; do declare -F "part_$part" >/dev/null || { echo "There is no part $part." >&2 && exit 2; }; done
for part; do
	builds=(baseline shoal)
	"part_$part"
done
