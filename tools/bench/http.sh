#!/usr/bin/env bash
# Measures the HTTP gateway beside the JSON gateway of three etcd members, in turns: http.sh [SECONDS [TURNS [KEYS]]].
# It prints the median requests per second of each, and their ratio beside the target. A failed request ends it.
set -euo pipefail
seconds=${1:-10} turns=${2:-5} keys=${3:-100000}
here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=tools/bench/clusters.sh
source "$here/clusters.sh"
needs wrk etcd curl

# load URL FIELD FORMAT writes all keys, 1,000 in each request.
load() {
	for ((first = 0; first < keys; first += 1000)); do
		echo "{\"$2\":[$(seq -s, -f "$3" $first $((first + 999)))]}" | curl -fsS -o /dev/null --json @- "$1"
	done
}

for kind in raw txn; do
	start_shoal $kind
	[ $kind = txn ] || ctl $kind kv put raw keys --txn=false >/dev/null
	load "${url[$kind]}/v1/batch" ops "{\"op\":\"put\",\"key\":\"%06g\",\"value\":\"$(printf 'v%.0s' {1..128})\"}"
done
start_etcd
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
