#!/usr/bin/env bash
# Measures the HTTP gateway beside the JSON gateway of three etcd members, in turns: http.sh [SECONDS [TURNS [KEYS]]].
# It prints the median requests per second of each, and their ratio beside the target. A failed request ends it.
set -euo pipefail
seconds=${1:-10} turns=${2:-5} keys=${3:-100000}
here=$(dirname "${BASH_SOURCE[0]}") work=$(mktemp -d) offset=$((1000 + RANDOM % 30 * 300)) started=()
for program in wrk etcd curl; do
	command -v $program >/dev/null || { echo "This measurement needs $program." >&2; exit 2; }
done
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

# load URL FIELD FORMAT writes all keys, 1,000 in each request.
load() {
	for ((first = 0; first < keys; first += 1000)); do
		echo "{\"$2\":[$(seq -s, -f "$3" $first $((first + 999)))]}" | curl -fsS -o /dev/null --json @- "$1"
	done
}

declare -A url
for kind in raw txn; do
	offset=$((offset + 100))
	bin/shoal playground --port-offset $offset --data-dir "$work/$kind" >"$work/$kind.log" 2>&1 &
	started+=($!)
	await "$work/$kind.log" "curl http"
	url[$kind]=http://127.0.0.1:$((8379 + offset))
	[ $kind = txn ] || bin/shoal ctl --pd 127.0.0.1:$((2379 + offset)) kv put raw keys >/dev/null
	load "${url[$kind]}/v1/batch" ops "{\"op\":\"put\",\"key\":\"%06g\",\"value\":\"$(printf 'v%.0s' {1..128})\"}"
done
client() { echo "http://127.0.0.1:$((2400 + offset + $1))"; }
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
load "${url[etcd]}/v3/kv/txn" success "{\"requestPut\":{\"key\":\"%08g\",\"value\":\"$(printf 'dnZ2%.0s' {1..42})dnY=\"}}"

for _ in $(seq "$turns"); do
	for clients in 1 64; do
		for run in {etcd,raw,txn}-{get,put} {etcd,txn}-cas txn-add; do
			kind=${run%-*} workload=$run
			[ "$kind" = etcd ] || workload=shoal-${run#*-}
			wrk -t 1 -c $clients -d 2s -s "$here/http.lua" "${url[$kind]}" -- "${workload/cas/put}" "$keys" >/dev/null # a warm-up
			read -r _ rate failed < <(wrk -t 1 -c $clients -d "${seconds}s" --timeout 15s -s "$here/http.lua" "${url[$kind]}" \
				-- "$workload" "$keys" | grep '^result')
			[ "$failed" = 0 ] || { echo "$run with $clients connections: $failed requests have failed" >&2; exit 1; }
			echo "$rate" >>"$work/$run-$clients"
		done
	done
done

median() { sort -n "$work/$1" | sed -n "$(((turns + 1) / 2))p"; }
row() { awk -v n="$1" -v a="$(median "$1")" -v b="$(median "$2")" -v o="$2" -v t="$3" \
	'BEGIN { printf "%-12s %8d   %-12s %8d %7.2f %7.1f\n", n, a, o, b, a / b, t }'; }
printf '%-12s %8s   %-12s %8s %7s %7s\n' run 1/s beside 1/s ratio target
while read -r run one many; do
	row "$run-1" "etcd-${run#*-}-1" "$one"
	row "$run-64" "etcd-${run#*-}-64" "$many"
done <<END
raw-get 1.5 1.7
raw-put 1.0 1.6
txn-get 1.0 1.2
txn-put 0.7 1.0
txn-cas 0.6 0.8
END
row txn-add-64 txn-add-1 0.7
