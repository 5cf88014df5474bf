#!/usr/bin/env bash
# Counts the work of one operation of the shop: counts.sh [LOAD...], by default all twelve loads. Each figure is the sum
# of three stores, from the beginning of a load until they have applied and compacted its writes.
#
# Requests, searches and writes hardly depend on the machine. Entries and syncs fall as batches grow, and compactions
# grow with the data. A load that fills no memtable leaves its compactions to the next one.
#
# The environment may set the RUN of one load in seconds (10). SHOAL_BIN names another build, and SHOP_BIN a built
# tools/bench/shop.
set -euo pipefail
export LC_ALL=C
[[ ${1:-} != -* ]] || { sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2; }
run=${RUN:-10} here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=tools/bench/clusters.sh
source "$here/clusters.sh"
needs curl jq column

shop=${SHOP_BIN:-$work/loads}
[ -n "${SHOP_BIN:-}" ] || GOWORK=off go -C "$here/shop" build -o "$shop" .
# shellcheck disable=SC2046 # each line is one load
[ $# -gt 0 ] || set -- $("$shop" loads)

echo "starting and filling the cluster" >&2
start_shoal shop
divide_shop shop
"$shop" shoal "${pd[shop]}" fill
mapfile -t pages < <(api shop stores | jq -r '.stores[].store.status_address + "/metrics"')

# counters prints the stores' sums, in the order of the table's columns.
counters() {
	curl -fsS "${pages[@]}" | awk '
		/^tikv_grpc_msg_duration_seconds_count\{type="kv_/ { n[1] += $2 }
		/^tikv_raftstore_raft_log_entries_total / { n[2] += $2 }
		/^tikv_engine_wal_file_synced/ { n[3] += $2 }
		/^shoal_engine_operations_total.*"search"/ { n[4] += $2 }
		/^shoal_engine_operations_total.*"write"/ { n[5] += $2 }
		/^tikv_engine_compaction_flow_bytes|^tikv_engine_flow_bytes.*"flush_write_bytes"/ { n[6] += $2 }
		/^go_memstats_mallocs_total / { n[7] += $2 }
		/^process_cpu_seconds_total / { n[8] += $2 * 1e6 }
		END { for (i = 1; i <= 8; i++) printf "%.0f ", n[i] }'
}

# settled_counters prints the counters once the stores use less than a tenth of a core.
settled_counters() {
	local before=() after
	read -ra after <<<"$(counters)"
	while ((${#before[@]} == 0 || after[7] - before[7] > 50000)); do
		sleep 0.5
		before=("${after[@]}")
		read -ra after <<<"$(counters)"
	done
	echo "${after[@]}"
}

after=$(settled_counters)
{
	printf 'load/clients\trequests\tentries\tsyncs\tsearches\twrites\tbytes in tables\tallocations\tCPU us\n'
	for load; do
		echo "counting $load" >&2
		rate=$("$shop" -warmup 0s -duration "${run}s" shoal "${pd[shop]}" "$load" | jq .rate)
		before=$after after=$(settled_counters)
		echo "$before $after" | awk -v load="$load" -v rate="$rate" -v run="$run" '{
			printf "%s", load
			for (i = 1; i <= 8; i++) { n = ($(i + 8) - $i) / rate / run; printf n < 100 ? "\t%.1f" : "\t%.0f", n }
			print ""
		}'
	done
} | column -ts$'\t'
