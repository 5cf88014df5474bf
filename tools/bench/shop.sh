#!/usr/bin/env bash
# Runs the twelve loads of a shop, in turns: shop.sh [SYSTEM...], by default shoal postgresql mongodb. A SYSTEM may also
# be the directory of another checkout of Shoal, which then runs with its own servers and its own client. Each system
# keeps three copies, and a commit is on two disks. The ratios are those of the first system to each other one.
#
# The environment may set the TURNS (7), the RUN of one figure in seconds (3), a pattern for the LOADS, and the
# SHOAL_FLAGS of this checkout's playground. pg_config finds PostgreSQL, which should be release 18, and PATH mongod.
#
# For data that is larger than the memory, it may set the CUSTOMERS (300000), the CACHE of each store and each PostgreSQL
# server in MiB, and a DELAY such as 1ms for each of their reads of a file.
#
# The systems python and typescript are Shoal through one gateway, from one process in that language. python-postgresql
# and typescript-postgresql are the same programs with psycopg and node-postgres. python-cached is python without CACHE
# and DELAY. sdk/check.sh installs what these systems need. One call can start only one PostgreSQL.
set -euo pipefail
export LC_ALL=C
[[ ${1:-} != -* ]] || { sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2; }
[ $# -gt 0 ] || set -- shoal postgresql mongodb
turns=${TURNS:-7} run=${RUN:-3} customers=${CUSTOMERS:-300000} clients=64 here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=tools/bench/clusters.sh
source "$here/clusters.sh"
# shellcheck source=tools/bench/postgresql.sh
source "$here/postgresql.sh"
needs curl jq column
declare -A command servers
if [ -n "${DELAY:-}" ]; then
	go build -o "$work/slowdisk" "$(realpath "$here/slowdisk")"
	launcher=("$work/slowdisk" "$DELAY")
fi
[ -z "${CACHE:-}" ] || pg_buffers=${CACHE}MB

# build_shop CHECKOUT FILE builds the loads with the client of a checkout.
build_shop() {
	cp "$here/shop/go.mod" "$here/shop/go.sum" "$work"
	GOWORK=off go mod edit -replace "github.com/shoal-kv/shoal=$(realpath "$1")" "$work/go.mod"
	GOWORK=off go -C "$here/shop" build -mod=mod -modfile "$work/go.mod" -o "$2" .
}

# start_shop NAME CLIENT [FLAG...] starts a playground for the shop.
start_shop() {
	# Half of the cache is for blocks. The other half is for newest versions, which get 1/32 of the remaining memory.
	local half=$((${CACHE:-0} / 2))
	printf '%s\n' ${CACHE:+"memory-usage-limit = '$((33 * half))MiB'" "storage.block-cache.capacity = '${half}MiB'"} \
		>"$work/$1.toml"
	start_shoal "$1" --kv.config "$work/$1.toml" "${@:3}"
	divide_shop "$1"
	command[$1]="$2 shoal ${pd[$1]}"
}

start_mongodb() {
	needs mongod
	offset=$((offset + 100))
	local n members=
	for n in 0 1 2; do
		mkdir "$work/mongo$n"
		start "mongo$n" mongod --replSet shop --dbpath "$work/mongo$n" --bind_ip 127.0.0.1 --port $((2379 + offset + n)) \
			--nounixsocket
		await "$work/mongo$n.log" "Waiting for connections"
		members+=,127.0.0.1:$((2379 + offset + n))
	done
	command[mongodb]="$work/shop mongodb ${members#,}"
}

# shop NAME ACTION calls the program in Go.
shop() {
	local words
	read -ra words <<<"${command[$1]}"
	"${words[0]}" -servers "${servers[$1]}" -customers "$customers" -duration "${run}s" "${words[@]:1}" "$2"
}

# measure NAME LOAD prints the figures of one run.
measure() {
	local words
	read -ra words <<<"${command[$1]}"
	words=("${words[1]}" "${url[$1]:-${words[2]}}" "$2" "$customers" "$run")
	case $1 in
	python*) PYTHONPATH=sdk/python/src bin/sdk/venv/bin/python "$here/shop/shop.py" "${words[@]}" ;;
	typescript*) node sdk/typescript/dist/bench/shop.js "${words[@]}" ;;
	*) shop "$@" ;;
	esac
}

build_shop . "$work/shop"
names=()
for system; do
	name=$(basename "$system") before=${#started[@]}
	echo "starting and filling $name" >&2
	case $system in
	shoal)
		# shellcheck disable=SC2086 # these are several flags
		start_shop shoal "$work/shop" ${SHOAL_FLAGS:-}
		;;
	python | typescript) start_shop "$name" "$work/shop" ;;
	python-cached)
		slow=("${launcher[@]}") launcher=()
		CACHE='' start_shop python-cached "$work/shop"
		launcher=("${slow[@]}")
		;;
	postgresql | python-postgresql | typescript-postgresql)
		start_postgres 0
		command[$name]="$work/shop postgresql 127.0.0.1:$pg_port"
		;;
	mongodb) start_mongodb ;;
	*)
		[ -x "$system/bin/shoal" ] || fail "$system is no system, and no checkout in which make has built bin/shoal."
		build_shop "$system" "$work/shop-$name"
		shoal=$(realpath "$system/bin/shoal") start_shop "$name" "$work/shop-$name"
		;;
	esac
	servers[$name]=${started[*]:before}
	names+=("$name")
	shop "$name" fill
done
[ -n "${CACHE:-}" ] || for name in "${names[@]}"; do shop "$name" warm; done

for load in $("$work/shop" loads | grep -E "${LOADS:-}"); do
	echo "measuring $load" >&2
	for turn in $(seq "$turns"); do
		for name in $(in_order "${names[@]}"); do
			measure "$name" "$load" | jq -c --arg load "$load" --arg system "$name" '{$load, $system} + .'
		done
	done
done >"$work/runs"
for name in "${names[@]}"; do shop "$name" check; done

jq -rs '
	def median(f): map(f) | sort | .[length / 2 | floor];
	def hundredths: . * 100 | round / 100;
	. as $runs | $ARGS.positional as $systems
	| [reduce .[].load as $l ([]; if index($l) then . else . + [$l] end) | .[] as $load
		| [$systems[] as $system | $runs | map(select(.load == $load and .system == $system))
			| {$load, $system, rate: median(.rate), p50: median(.p50_ms), p99: median(.p99_ms), cpu: median(.cpu_us)}]
		| .[0].rate as $first | .[] | .ratio = $first / .rate]
	| ["load/clients", "system", "a second", "p50 ms", "p99 ms", "CPU us", "ratio"],
		(.[] | [.load, .system, (.rate | round), (.p50, .p99 | hundredths), (.cpu | values | round) // "-", (.ratio | hundredths)]),
		($systems[1:][] as $system | map(select(.system == $system).ratio | log)
			| ["geometric mean", $system, "-", "-", "-", "-", (add / length | exp | hundredths)])
	| @tsv' "$work/runs" --args "${names[@]}" | column -ts$'\t'
