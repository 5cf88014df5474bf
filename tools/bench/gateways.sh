# shellcheck shell=bash
# Starts the clusters for http.sh and leases.sh, and stops them at the end. url has their HTTP addresses by name.
work=$(mktemp -d) offset=$((1000 + RANDOM % 30 * 300)) started=()
declare -A url
trap 'kill "${started[@]}" 2>/dev/null; wait; rm -rf "$work"' EXIT

# await LOG TEXT waits until a process has printed the text, so that no request goes to a port of another program.
await() {
	for _ in $(seq 600); do
		grep -qs "$2" "$1" && return
		sleep 0.1
	done
	tail "$1" >&2
	exit 1
}

needs() {
	for program; do
		command -v "$program" >/dev/null || { echo "This measurement needs $program." >&2; exit 2; }
	done
}

# start_shoal NAME starts a playground at the next offset.
start_shoal() {
	offset=$((offset + 100))
	bin/shoal playground --port-offset $offset --data-dir "$work/$1" >"$work/$1.log" 2>&1 &
	started+=($!)
	await "$work/$1.log" "curl http"
	url[$1]=http://127.0.0.1:$((8379 + offset))
}

client() { echo "http://127.0.0.1:$((2400 + offset + $1))"; }

start_etcd() {
	for i in 1 2 3; do
		etcd --name "e$i" --data-dir "$work/e$i" --max-txn-ops 1000 --listen-client-urls "$(client "$i")" \
			--advertise-client-urls "$(client "$i")" --listen-peer-urls "$(client "1$i")" \
			--initial-advertise-peer-urls "$(client "1$i")" \
			--initial-cluster "e1=$(client 11),e2=$(client 12),e3=$(client 13)" >"$work/e$i.log" 2>&1 &
		started+=($!)
	done
	for i in 1 2 3; do await "$work/e$i.log" "ready to serve client requests"; done
	for i in 1 2 3; do # requests to the leader save etcd a hop
		if curl -fsS "$(client $i)/metrics" | grep -x 'etcd_server_is_leader 1' >/dev/null; then url[etcd]=$(client $i); fi
	done
}
