#!/usr/bin/env bash
# Measures single loads, with the systems in turns. It appends each run to a file, and prints the medians of the last call
# that has measured a load. Each system keeps three copies, and syncs two. A client begins an operation when its previous
# one has ended, and chooses its keys uniformly. A transaction's latency covers all its attempts.
#
#   --only LOADS     a regular expression for whole names of loads: bank, get, scan, ten-keys, add, large-bank,
#                    bank-2ms, bank-60ms, lock, raw, aged-scan, aged-reverse, aged-1000, get-2ms, large-get, large-list,
#                    large-million, txn-200 and raw-500, whose numbers count regions; these are the default. Further
#                    ones are large-bank-2ms, raw-3000, and the writes to aged keys: aged-bank, aged-mix and aged-writers
#   --turns N        runs of each row (default 5); 0 measures nothing, and uses the runs in the file
#   --seconds N      measured time of a run (default 10)
#   --warmup N       seconds before that, on the same connections (default 1)
#   --clients N      concurrent clients, a multiple of 8 (default 64); the lock always has 64
#   --modes yes      also measure bank and ten-keys with client-go's options
#   --baseline FILE  another build of shoal for the raw keys, the aged keys and the large loads
#   --accounts N     accounts of the large banks (default 5000000)
#   --results FILE   the file of runs (default bin/benchmarks.jsonl)
#
# It needs Linux, PostgreSQL, etcd, curl and jq. SHOAL_BIN names the build to measure, and PORT_OFFSET moves the ports.
set -euo pipefail
only='bank.*|get.*|scan|aged-(scan|reverse|1000)|ten-keys|add|large-(bank|get|list|million)|lock|raw|txn-200|raw-500'
turns=5 seconds=10 warmup=1 clients=64 modes='' baseline='' accounts=5000000 results=bin/benchmarks.jsonl
while [ $# -gt 0 ]; do
	case $1 in
	--only | --turns | --seconds | --warmup | --clients | --modes | --baseline | --accounts | --results)
		declare "${1#--}=${2:?$1 needs a value}"
		;;
	*) sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2 ;;
	esac
	shift 2
done
here=$(dirname "${BASH_SOURCE[0]}") began=$(date +%s) failures=0
# shellcheck source=tools/bench/clusters.sh
source "$here/clusters.sh"
# shellcheck source=tools/bench/postgresql.sh
source "$here/postgresql.sh"

# wanted LOAD... succeeds if one of the loads is to be measured.
wanted() { [ "$turns" -gt 0 ] && printf '%s\n' "$@" | grep -Ex -- "$only" >/dev/null; }

progress() { printf '%2d:%02d  %s\n' $((SECONDS / 60)) $((SECONDS % 60)) "$1" >&2; }

# record LOAD SYSTEM COMMAND... appends the runs that a command prints to the results. A failed command loses only them.
record() {
	local line
	if ! ("${@:3}") >"$work/figures"; then
		progress "turn $turn  $1, $2: FAILED"
		failures=$((failures + 1))
		return
	fi
	jq -c "{load: \"$1\", system: \"$2\", began: $began, seconds: $seconds, clients: $clients} + ." "$work/figures" |
		tee -a "$results" | jq -r '"\(.load), \(.system): \(.rate | round) per second"' |
		while read -r line; do progress "turn $turn  $line"; done
}

# txn_flags LOAD prints the flags of `shoal bench txn` for a load.
txn_flags() {
	case $1 in
	bank* | aged-bank | aged-writers) echo --prefix bank/ --keys 10000 ;;
	large-bank*) echo --prefix bank/ --keys "$accounts" ;;
	get*) echo --prefix bank/ --keys 10000 --workload read ;;
	scan | aged-scan) echo --prefix bank/ --keys 10000 --workload scan ;;
	aged-reverse) echo --prefix bank/ --keys 10000 --workload reverse ;;
	aged-1000) echo --prefix bank/ --keys 10000 --workload scan --rows 1000 ;;
	aged-mix) echo --prefix bank/ --keys 10000 --workload mixed ;;
	large-get) echo --prefix bank/ --keys "$accounts" --workload read ;;
	large-list) echo --prefix bank/ --keys "$accounts" --workload "${scan:-list}" ;;
	large-million) echo --prefix bank/ --keys "$accounts" --workload scan --rows 1000000 ;;
	ten-keys) echo --prefix hot/ --keys 10 --workload rmw ;;
	add) echo --prefix add/ --keys 1 --workload add ;;
	esac
}

# pg_script LOAD prints the name of pgbench's script for a load.
pg_script() {
	case $1 in
	large-list) echo scan ;;
	*) echo "$1" | sed -E 's/^(large|aged)-//' ;;
	esac
}

# bench_txn CLUSTER LOAD FLAG... runs `shoal bench txn`.
bench_txn() {
	# shellcheck disable=SC2046 # the flags are several arguments
	"$shoal" bench txn --pd "${pd[$1]}" -q -o json $(txn_flags "$2") "${@:3}"
}

# write_keys CLUSTER LOAD... writes the keys before the first turn, so that no run pays for that.
write_keys() {
	local load
	for load in "${@:2}"; do bench_txn "$1" "$load" --client shoal --duration 1ms --warmup 0s >/dev/null; done
}

# run_shoal CLUSTER LOAD PROCESSES FLAG... prints the figures of one run, whose clients are spread over processes. The
# p99 is that of the worst process. Each process divides all of the servers' work by its own operations.
run_shoal() {
	local n pid pids=()
	rm -f "$work"/process.*
	for n in $(seq "$3"); do
		bench_txn "$1" "$2" --loaded --clients $((clients / $3)) --duration "${seconds}s" --warmup "${warmup}s" \
			--seed $((turn * 100 + n)) "${@:4}" >"$work/process.$n" &
		pids+=($!)
	done
	for pid in "${pids[@]}"; do wait "$pid" || return; done
	jq -s 'if any(.total.errors > 0) then error(map(.first_error // empty)[0]) else . end |
		(.[0].total.operations / (map(.total.operations) | add)) as $share |
		{rate: (map(.total.per_second) | add), p99_ms: (map(.total.p99_us) | max / 1000),
		 cpu_us: (.[0].cost.servers_us_per_op * $share), raft: (.[0].cost.raft_per_op // {} | map_values(. * $share))}' \
		"$work"/process.*
}

# run LOAD SYSTEM prints the figures of one run in the cluster named loopback.
run() {
	case $2 in
	postgresql) run_pgbench "$(pg_script "$1")" ;;
	shoal) run_shoal loopback "$1" 1 --client shoal ;;
	baseline) shoal=$baseline scan=scan run_shoal baseline "$1" 1 --client shoal ;;
	shoal-4-processes) run_shoal loopback "$1" 4 --client shoal ;;
	client-go) run_shoal loopback "$1" 1 ;;
	client-go-one-phase) run_shoal loopback "$1" 1 --async-commit --one-pc ;;
	client-go-pessimistic) run_shoal loopback "$1" 1 --pessimistic ;;
	client-go-fair-one-phase) run_shoal loopback "$1" 1 --pessimistic --fair --async-commit --one-pc ;;
	esac
}

# compare LOAD SYSTEM... measures one turn of a load.
compare() {
	local system
	wanted "$1" || return 0
	for system in $(in_order "${@:2}"); do record "$1" "$system" run "$1" "$system"; done
}

transactions() {
	start_postgres 10000
	start_shoal loopback
	write_keys loopback bank ten-keys add
	for turn in $(seq "$turns"); do
		compare bank postgresql shoal client-go ${modes:+client-go-one-phase client-go-pessimistic}
		compare get postgresql shoal
		compare scan postgresql shoal client-go
		compare ten-keys postgresql shoal shoal-4-processes \
			${modes:+client-go client-go-pessimistic client-go-fair-one-phase}
		compare add postgresql shoal
	done
	check_postgres_total
}

# beside_scans SYSTEM prints the figures of the writers, while another process scans their keys with four times as many
# clients.
beside_scans() {
	mkdir -p "$work/scans"
	work=$work/scans clients=$((4 * clients)) seconds=$((seconds + 1)) run aged-scan "$1" >"$work/scans/figures" &
	local scans=$!
	run aged-writers "$1" && wait $scans && jq '. + {load: "aged-scan-beside-writers"}' "$work/scans/figures"
}

# aged_writes measures one turn of the writes that must keep the cache of the scans up to date. Earlier builds lack the
# workload mixed, so this build's client sends it to both clusters.
aged_writes() {
	local system
	compare aged-bank shoal ${baseline:+baseline}
	baseline=${baseline:+$shoal} compare aged-mix shoal ${baseline:+baseline}
	wanted aged-writers || return 0
	local clients=$((clients / 4))
	compare aged-writers shoal ${baseline:+baseline}
	for system in $(in_order shoal ${baseline:+baseline}); do
		record aged-writers-beside-scans "$system" beside_scans "$system"
	done
}

# The keys have 50 versions each, as busy keys have until gc deletes them. PostgreSQL's rows have one.
aged_keys() {
	start_postgres 10000
	start_shoal loopback
	bench_txn loopback bank --overwrites 49 --duration 1ms --warmup 0s >/dev/null
	if [ -n "$baseline" ]; then
		shoal=$baseline start_shoal baseline
		bench_txn baseline bank --overwrites 49 --duration 1ms --warmup 0s >/dev/null
	fi
	for turn in $(seq "$turns"); do
		for load in aged-scan aged-reverse aged-1000; do compare $load postgresql shoal ${baseline:+baseline}; done
	done
	for turn in $(seq "$turns"); do aged_writes; done
}

# load_accounts CLUSTER loads the accounts of the large bank.
load_accounts() {
	write_keys "$1" ten-keys # the first write decides that the cluster holds transactions
	"$here/accounts.sh" "$accounts" | ctl "$1" kv import - --format csv --ingest --quiet >/dev/null
}

# check_total CLUSTER ends the measurement if transfers have changed the total of the large bank.
check_total() {
	bench_txn "$1" large-bank --client shoal --loaded --check --clients 1 --duration 1ms --warmup 0s >/dev/null ||
		fail "The total of the bank in the cluster $1 has changed."
}

large_bank() {
	echo 'memory-usage-limit = "1GiB"' >"$work/large.toml"
	start_shoal loopback --kv.config "$work/large.toml"
	load_accounts loopback &
	local import=$!
	start_postgres "$accounts"
	wait $import
	if [ -n "$baseline" ]; then
		shoal=$baseline start_shoal baseline --kv.config "$work/large.toml"
		shoal=$baseline load_accounts baseline
	fi
	sync
	for turn in $(seq "$turns"); do # before the transfers, which add versions
		compare large-get postgresql shoal ${baseline:+baseline}
		compare large-list postgresql shoal ${baseline:+baseline}
		clients=1 compare large-million postgresql shoal
	done
	wanted large-bank || return 0
	for turn in $(seq "$turns"); do compare large-bank postgresql shoal ${baseline:+baseline}; done
	check_postgres_total
	check_total loopback
}

# probed PROXY COMMAND... adds the round trip that a proxy gives during a run to its figures. It drops the servers' CPU
# time, because `shoal bench` takes the proxy for the servers.
probed() {
	exec_delayproxy -probe $((warmup + seconds))s "${probe[$1]}" >"$work/round-trip" &
	local prober=$!
	"${@:2}" >"$work/probed" && wait $prober &&
		jq "del(.cpu_us) + {round_trip_ms: $(<"$work/round-trip")}" "$work/probed"
}

network() {
	go build -o bin/delayproxy ./tools/bench/delayproxy
	start_postgres 10000 2
	start_delayed_shoal near 2
	start_delayed_shoal far 2 60
	write_keys near bank
	write_keys far bank
	for turn in $(seq "$turns"); do
		for proxy in $(in_order postgresql near far); do
			case $proxy in
			postgresql) ! wanted bank-2ms || record bank-2ms postgresql probed postgresql run_pgbench bank ;;
			near) ! wanted bank-2ms bank-60ms || record bank-2ms shoal probed near run_shoal near bank 1 --client shoal ;;
			far) ! wanted bank-60ms || record bank-60ms shoal probed far run_shoal far bank 1 --client shoal ;;
			esac
		done
		wanted get-2ms || continue
		for proxy in $(in_order postgresql near); do
			case $proxy in
			postgresql) clients=1 record get-2ms postgresql probed postgresql run_pgbench get ;;
			near) clients=1 record get-2ms shoal probed near run_shoal near get 1 --client shoal ;;
			esac
		done
	done
	check_postgres_total
}

# The clients of many small programs share fewer messages, and a network makes each round trip count.
distant_large_bank() {
	go build -o bin/delayproxy ./tools/bench/delayproxy
	local -A binary=([shoal]=$shoal [baseline]=$baseline)
	local system
	for system in shoal ${baseline:+baseline}; do
		shoal=${binary[$system]} start_delayed_shoal "$system" 2
		shoal=${binary[$system]} load_accounts "$system"
	done
	sync
	for turn in $(seq "$turns"); do
		for system in $(in_order shoal ${baseline:+baseline}); do
			shoal=${binary[$system]} record large-bank-2ms "$system" \
				probed "$system" run_shoal "$system" large-bank 8 --client shoal
		done
	done
	check_total shoal
}

run_lock() {
	"$work/leasebench" -pd "${pd[loopback]}" -etcd "${url[etcd]}" -handovers -json -turns 1 -time "${seconds}s" |
		jq '{system: "shoal", clients, rate: .shoal.rate}, {system: "etcd", clients, rate: .etcd.rate}'
}

lock() {
	go build -o "$work/leasebench" ./tools/bench/leasebench
	start_shoal loopback
	start_etcd
	for turn in $(seq "$turns"); do record lock both run_lock; done
}

# run_compare LOAD PEER FLAG... prints the figures of each operation in new clusters of a peer of `shoal bench compare`
# and of etcd. The operation's name follows that of the load.
run_compare() {
	"$shoal" bench compare -q -o json --peers "$(in_order "$2" etcd | paste -sd,)" ${baseline:+--baseline "$baseline"} \
		--clients "$clients" --turns 1 --rounds 1 --duration "${seconds}s" --warmup "${warmup}s" --seed "$turn" "${@:3}" |
		jq --arg load "$1" '.rows[] | if .errors > 0 then error("\(.peer): \(.errors) errors") else . end |
			{load: "\($load)-\(.operation)", system: ({shoal: "client-go", own: "shoal"}[.peer] // .peer),
			 rate: .per_second, p99_ms: (.p99_us / 1000), cpu_us: .servers_us_per_op, raft: .raft_per_op}'
}

raw() { for turn in $(seq "$turns"); do record raw all run_compare raw shoal --keys 20000; done; }

many_regions() {
	for turn in $(seq "$turns"); do
		# That command would reach the baseline through client-go, which is no comparison for package shoal.
		! wanted txn-200 || baseline='' record txn-200 all run_compare txn-200 own --workload txn --regions 200
		! wanted raw-500 || record raw-500 all run_compare raw-500 shoal --regions 500
		! wanted raw-3000 || record raw-3000 all run_compare raw-3000 shoal --regions 3000
	done
}

# part FUNCTION LOAD... measures loads in clusters of their own, so that no other part's compactions disturb them.
part() {
	wanted "${@:2}" || return 0
	progress "starting the clusters for: ${*:2}"
	"$1"
	stop_clusters
}

# A missing program must not end the measurement after twenty minutes.
needs curl jq
! wanted lock || needs etcd
[ -z "$baseline" ] || needs "$baseline"
mkdir -p "$(dirname "$results")"
part transactions bank get scan ten-keys add
part aged_keys aged-scan aged-reverse aged-1000 aged-bank aged-mix aged-writers
part network bank-2ms bank-60ms get-2ms
part lock lock
part raw raw
part many_regions txn-200 raw-500 raw-3000
part large_bank large-bank large-get large-list large-million
part distant_large_bank large-bank-2ms
go run ./tools/bench/medians "$results"
[ $failures = 0 ] || fail "$failures runs have failed, and are missing from the figures."
