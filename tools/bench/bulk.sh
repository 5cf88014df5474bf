#!/usr/bin/env bash
# Times the commands that move whole tables, beside PostgreSQL 18: bulk.sh [ROWS...], by default 100000 10000000. A row
# has a key of 18 bytes and a value of 100, and the file is sorted. Each system keeps three copies.
#
#   job      Shoal                                          PostgreSQL
#   import   kv import                                      COPY into a table with a primary key
#   ingest   kv import --ingest                             COPY, and then the primary key
#   export   kv export                                      COPY TO
#   watch    watch --from, over the changes of the import   COPY TO
#   backup   backup --ratelimit 0                           pg_dump with zstd
#   restore  restore                                        pg_restore
#
# Each turn begins with new clusters, and a figure is the median of the TURNS (3). A job that grows faster than its input
# shows as a rate that falls with the rows.
set -euo pipefail
export LC_ALL=C
[[ ${1:-} != -* ]] || { sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2; }
[ $# -gt 0 ] || set -- 100000 10000000
clients=1 here=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=tools/bench/clusters.sh
source "$here/clusters.sh"
# shellcheck source=tools/bench/postgresql.sh
source "$here/postgresql.sh"
needs curl jq column base64
files=$(mktemp -d)
chmod a+rx "$files" # PostgreSQL may run as another user
trap 'stop_clusters; rm -rf "$work" "$files"' EXIT

# timed JOB COMMAND... records the time of a command.
timed() {
	local began=$EPOCHREALTIME
	echo "$system: $1 of $rows rows" >&2
	"${@:2}"
	jq -nc --arg job "$1" --arg system "$system" --argjson rows "$rows" \
		"{\$job, \$system, \$rows, seconds: ($EPOCHREALTIME - $began)}" >>"$files/runs"
}

quiet_ctl() { ctl "$@" --quiet &>"$work/ctl.log" || fail "$(cat "$work/ctl.log")"; }
expect_rows() { [ "$1" = "$rows" ] || fail "$system has $1 rows instead of $rows."; }
count_changes() { expect_rows "$(ctl bulk watch rows/ --from "$1" --until "$2" | wc -l)"; }
now() { date -u +%FT%T.%3NZ; }

new_shoal() {
	stop_clusters
	start_shoal bulk
	await_stores bulk 3
}

run_shoal() {
	local from
	new_shoal
	ctl bulk gc keep 24h >/dev/null # or the watch could not begin before a long import
	from=$(now)
	timed import quiet_ctl bulk kv import "$files/rows.csv"
	timed watch count_changes "$from" "$(now)"
	timed export quiet_ctl bulk kv export "$work/export.csv"
	expect_rows "$(tail -n +2 "$work/export.csv" | wc -l)"
	timed backup quiet_ctl bulk backup "$files/backup" --ratelimit 0
	new_shoal
	timed restore quiet_ctl bulk restore "$files/backup"
	expect_rows "$(ctl bulk --timeout 10m kv count)"
	rm -r "$files/backup"
	new_shoal
	timed ingest quiet_ctl bulk kv import "$files/rows.csv" --ingest
}

run_postgresql() {
	local copy="COPY rows FROM '$files/rows.csv' (FORMAT csv, HEADER)" table='rows (key text COLLATE "C", value text)'
	local key='ALTER TABLE rows ADD PRIMARY KEY (key)' server
	stop_clusters
	start_postgres 0
	server=(-h 127.0.0.1 -p "$pg_port" -U postgres -d postgres)
	sql "CREATE TABLE $table; $key"
	timed import sql "$copy"
	timed export sql "\copy rows TO export.csv (FORMAT csv)"
	expect_rows "$(wc -l <"$work/export.csv")"
	timed backup pg pg_dump "${server[@]}" -t rows -Fc -Z zstd -f dump
	sql "DROP TABLE rows"
	timed restore pg pg_restore "${server[@]}" dump
	expect_rows "$(sql 'SELECT count(*) FROM rows')"
	sql "DROP TABLE rows; CREATE TABLE $table"
	timed ingest sql "$copy; $key"
}

for rows; do
	head -c $((rows * 75)) /dev/urandom | base64 -w 100 |
		awk 'BEGIN { print "key,value" } { printf "rows/%013d,%s\n", NR, $0 }' >"$files/rows.csv"
	for turn in $(seq "${TURNS:-3}"); do
		for system in $(in_order shoal postgresql); do "run_$system"; done
	done
done

jq -rs '
	def rate($system; $job; $rows):
		map(select(.system == $system and .job == $job and .rows == $rows).seconds) | $rows / (sort | .[length / 2 | floor]);
	["job", "rows", "Shoal, rows a second", "PostgreSQL", "ratio"],
	(("import", "ingest", "export", "watch", "backup", "restore") as $job | (map(.rows) | unique[]) as $rows
		| rate("shoal"; $job; $rows) as $own | rate("postgresql"; {watch: "export"}[$job] // $job; $rows) as $peer
		| [$job, $rows, ($own, $peer | round), ($own / $peer * 100 | round / 100)])
	| @tsv' "$files/runs" | column -ts$'\t'
