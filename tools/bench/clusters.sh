# shellcheck shell=bash disable=SC2034 # the scripts that include this one read its variables
# Starts the clusters of the measurements in this folder, and stops them at the end. By a cluster's name, url has its
# HTTP address, and pd the address of its scheduler. SHOAL_BIN names the build, and PORT_OFFSET moves the ports.
# Above 11,000 they can collide with those that Linux gives to outgoing connections.
shoal=$(realpath -e "${SHOAL_BIN:-bin/shoal}") work=$(mktemp -d) started=() postmasters=()
offset=${PORT_OFFSET:-$((1000 + RANDOM % 30 * 300))}
declare -A url pd
trap 'stop_clusters; rm -rf "$work"' EXIT
trap 'exit 1' INT TERM

# stop_clusters ends all processes, and deletes their data.
stop_clusters() {
	kill -QUIT "${postmasters[@]}" 2>/dev/null || true # after SIGTERM, PostgreSQL would wait for its clients
	kill "${started[@]}" 2>/dev/null || true
	wait
	started=() postmasters=()
	rm -rf "${work:?}"/*
}

fail() {
	echo "$1" >&2
	exit 1
}

# retry COMMAND... repeats a command until it succeeds, for at least a minute.
retry() {
	for _ in $(seq 600); do
		"$@" && return
		sleep 0.1
	done
	return 1
}

# await LOG TEXT waits until a process has printed the text, so that no request goes to a port of another program.
await() {
	retry has_printed_or_ended "$@" || true
	grep -qs "$2" "$1" || fail "$(tail "$1")"
}
has_printed_or_ended() { grep -qs "$2" "$1" || ! kill -0 "${started[-1]}" 2>/dev/null; }

# start NAME COMMAND... runs a server, with its output in NAME.log. The words of launcher precede the command.
launcher=()
start() {
	"${launcher[@]}" "${@:2}" >"$work/$1.log" 2>&1 &
	started+=($!)
}

# in_order WORD... prints the words, and in every second turn in reverse, so that no system always follows another.
# shellcheck disable=SC2154 # the caller counts the turns
in_order() { if ((turn % 2)); then printf '%s\n' "$@"; else printf '%s\n' "$@" | tac; fi; }

needs() {
	for program; do
		command -v "$program" >/dev/null || { echo "This measurement needs $program." >&2; exit 2; }
	done
}

# start_shoal NAME [FLAG...] starts a playground at the next offset.
start_shoal() {
	offset=$((offset + 100))
	start "$1" "$shoal" playground --port-offset $offset --data-dir "$work/$1" "${@:2}"
	await "$work/$1.log" "curl http"
	url[$1]=http://127.0.0.1:$((8379 + offset)) pd[$1]=127.0.0.1:$((2379 + offset))
}

# start_delayed_shoal NAME MS [FAR_MS] starts a scheduler and three stores, which advertise the ports of a proxy. Each
# round trip takes MS, an even number. With FAR_MS, the third store leads no region, and its round trips take that long.
#
# The proxy cannot tell who has opened a connection, and stores answer raft messages on connections of their own. So
# all of the additional delay lies on the way to the third store.
start_delayed_shoal() {
	offset=$((offset + 100))
	local n port=$((2379 + offset)) half=$(($2 / 2))ms host=127.0.0.1
	local near=$half,$half far=$((${3:-$2} - $2 / 2))ms,$half
	start_proxy "$1" $((port + 10)),$port,"$near" $((port + 11)),$((port + 1)),"$near" \
		$((port + 12)),$((port + 2)),"$near" $((port + 13)),$((port + 3)),"$far"
	pd[$1]=$host:$((port + 10))
	start "$1-scheduler" "$shoal" scheduler --data-dir "$work/$1/scheduler" --client-urls http://$host:$port \
		--advertise-client-urls "http://${pd[$1]}" --peer-urls http://$host:$((port + 4))
	for n in 1 2 3; do
		start "$1-store$n" "$shoal" store --pd "${pd[$1]}" --data-dir "$work/$1/store$n" --addr $host:$((port + n)) \
			--advertise-addr $host:$((port + 10 + n)) --status-addr $host:$((port + 4 + n))
	done
	retry has_three_replicas "$1" || fail "$(tail "$work/$1"-*.log)"
	[ -z "${3:-}" ] || ctl "$1" store drain "$(store_at "$1" $host:$((port + 13)))" >/dev/null
}

# exec_delayproxy ARGUMENT... replaces a background shell with the proxy, which runs before the measured processes as a
# kernel's network does. Linux may divide the cores among sessions first, and each of PostgreSQL's processes has its
# own, so the proxy needs one too. Without the right to these priorities, packets wait for a core, as the probe shows.
exec_delayproxy() {
	exec setsid sh -c '{ echo -20 >/proc/self/autogroup; } 2>/dev/null; exec nice -n -20 bin/delayproxy "$@"' sh "$@"
}

# start_proxy NAME ROUTE... starts a proxy with the routes of delayproxy. probe has the route by which
# `delayproxy -probe` measures the delays of the last one.
declare -A probe
start_proxy() {
	local last=${*: -1}
	probe[$1]=$((${last%%,*} + 30)),$((${last%%,*} + 31))
	start "$1-proxy" exec_delayproxy "${@:2}" "${probe[$1]},${last#*,*,}"
	await "$work/$1-proxy.log" ready
}

ctl() { "$shoal" ctl --pd "${pd[$1]}" "${@:2}"; }
api() { curl -fsS "${pd[$1]}/pd/api/v1/$2"; }
# holds CLUSTER PATH CONDITION succeeds if the scheduler's answer meets a condition in jq's language.
holds() { api "$1" "$2" | jq -e "$3" >/dev/null; }
store_at() { api "$1" stores | jq --arg at "$2" '.stores[].store | select(.address == $at).id'; }
has_three_replicas() {
	curl -fs "${pd[$1]}/pd/api/v1/regions" |
		jq -en 'input.regions[0] | [.peers[]? | select(.role_name == "Voter")] | length == 3' &>/dev/null
}

# await_stores CLUSTER N waits until a new cluster has N stores, and three replicas.
await_stores() {
	retry has_three_replicas "$1" || fail "$(tail "$work"/*.log)"
	retry holds "$1" stores ".count == $2" || fail "$(tail "$work"/*.log)"
}

has_even_stores() {
	holds "$1" operators 'length == 0' &&
		holds "$1" stores '[.stores[].status] | [map(.leader_count // 0), map(.region_count // 0)] | all(max - min <= 2)'
}

# divide_accounts CLUSTER KEYS REGIONS splits a new cluster for the keys of `shoal bench txn`, and waits until the
# regions have spread.
divide_accounts() {
	local size=$(($2 / $3 + 1)) region
	ctl "$1" kv put a 1 >/dev/null
	retry has_even_stores "$1"
	region=$(api "$1" regions | jq '.regions[0].id')
	seq -f 'bench/%019.0f' $size $size "$2" |
		xargs -r "$shoal" ctl --pd "${pd[$1]}" --timeout 1m region split "$region" >/dev/null
	retry has_even_stores "$1" || fail "$(ctl "$1" explain balance)"
}

# divide_shop CLUSTER cuts each of the eight tables of tools/bench/shop into eight regions, and waits until the regions
# have spread over three stores.
divide_shop() {
	await_stores "$1" 3
	ctl "$1" kv put --txn a 1 >/dev/null
	retry has_even_stores "$1"
	ctl "$1" --timeout 1m region split "$(api "$1" regions | jq '.regions[0].id')" \
		{addresses,customers,documents,events,items,lines,orders,users}/{0..7} >/dev/null
	retry has_even_stores "$1" || fail "$(ctl "$1" explain balance)"
}

client() { echo "http://127.0.0.1:$((2400 + offset + $1))"; }

start_etcd() {
	for i in 1 2 3; do
		start "e$i" etcd --name "e$i" --data-dir "$work/e$i" --max-txn-ops 1000 --listen-client-urls "$(client "$i")" \
			--advertise-client-urls "$(client "$i")" --listen-peer-urls "$(client "1$i")" \
			--initial-advertise-peer-urls "$(client "1$i")" \
			--initial-cluster "e1=$(client 11),e2=$(client 12),e3=$(client 13)"
	done
	for i in 1 2 3; do await "$work/e$i.log" "ready to serve client requests"; done
	for i in 1 2 3; do # requests to the leader save etcd a hop
		if curl -fsS "$(client $i)/metrics" | grep -x 'etcd_server_is_leader 1' >/dev/null; then url[etcd]=$(client $i); fi
	done
}
