# shellcheck shell=bash disable=SC2154 # clusters.sh and benchmarks.sh set the other variables
# Starts and measures PostgreSQL for benchmarks.sh. Like Shoal, it keeps three copies, and a commit is on two disks: it
# has two synchronous standbys, of which one must answer. pg_config finds its programs.
pg_bin=$(pg_config --bindir 2>/dev/null) || true
pg_scripts=$(dirname "${BASH_SOURCE[0]}")/postgresql pg_as=()
if [ "$(id -u)" = 0 ] && chown postgres "$work" 2>/dev/null; then # the server refuses to run as root
	pg_as=(setpriv --reuid postgres --regid postgres --init-groups)
fi

pg() { env -C "$work" "${pg_as[@]}" "$pg_bin/$1" "${@:2}"; }
sql() { pg psql -XAtq -v ON_ERROR_STOP=1 -h 127.0.0.1 -p "$pg_port" -U postgres -c "$1"; }

# start_postgres ACCOUNTS [MS] starts a primary with the tables of all loads, and its standbys. With MS, an even number,
# clients and standbys reach the primary through a proxy with that round trip.
start_postgres() {
	[ -x "$pg_bin/pgbench" ] || fail "This measurement needs PostgreSQL."
	offset=$((offset + 100))
	pg_accounts=$1 pg_port=$((2379 + offset)) pg_advertised=$((2379 + offset))
	if [ -n "${2:-}" ]; then
		pg_advertised=$((pg_port + 10))
		start_proxy postgresql "$pg_advertised,$pg_port,$(($2 / 2))ms,$(($2 / 2))ms"
	fi
	pg initdb -N -A trust -U postgres -D pg0 >/dev/null
	cat >>"$work/pg0/postgresql.conf" <<-END
		listen_addresses = '127.0.0.1'
		unix_socket_directories = ''
		max_connections = $((clients + 20))
		shared_buffers = ${pg_buffers:-256MB}
		fsync = on
		synchronous_commit = on
	END
	start_postmaster 0
	local n table
	for table in "accounts:$1" counters:10 counter:1; do # a row has about the 128 bytes of Shoal's values
		sql "CREATE TABLE ${table%:*} (id int, amount bigint NOT NULL, pad text NOT NULL) WITH (fillfactor = 80);
			INSERT INTO ${table%:*} SELECT i, 1000, repeat('x', 120) FROM generate_series(1, ${table#*:}) i;
			ALTER TABLE ${table%:*} ADD PRIMARY KEY (id)"
	done
	sql "VACUUM ANALYZE"
	for n in 1 2; do
		pg pg_basebackup -N -R -c fast -h 127.0.0.1 -p "$pg_advertised" -U postgres -D "pg$n"
		start_postmaster $n
	done
	sql "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'"
	sql "SELECT pg_reload_conf()" >/dev/null
	retry pg_counts 2 "pg_stat_replication WHERE sync_state = 'quorum'" || fail "The two standbys are not synchronous."
}

start_postmaster() {
	start "pg$1" env -C "$work" "${pg_as[@]}" "$pg_bin/postgres" -D "pg$1" -p $((pg_port + $1))
	postmasters+=($!)
	retry pg pg_isready -q -h 127.0.0.1 -p $((pg_port + $1)) -U postgres || fail "$(tail "$work/pg$1.log")"
}

# pg_counts N ROWS succeeds if there are at least N such rows.
pg_counts() { [ "$(sql "SELECT count(*) FROM $2")" -ge "$1" ]; }

check_postgres_total() {
	[ "$(sql 'SELECT sum(amount) FROM accounts')" = $((pg_accounts * 1000)) ] ||
		fail "The total of PostgreSQL's bank has changed."
}

# pg_ticks prints the CPU time of the servers: each postmaster, its ended children, and its living ones.
pg_ticks() {
	local pid
	for pid in "${postmasters[@]}"; do
		echo "$pid"
		pgrep -P "$pid"
	done | sed 's|.*|/proc/&/stat|' | { xargs cat 2>/dev/null || true; } |
		sed 's/.*) //' | awk '{t += $12 + $13 + $14 + $15} END {print t}'
}

# run_pgbench SCRIPT prints the figures of one run.
#
# pgbench has no warm-up, and new connections have cold plans. So only the transactions count that end in the measured
# time, after which SIGALRM ends pgbench as its own timer would. Its log has a transaction's latency in field 3, and its
# end in fields 5 and 6.
run_pgbench() {
	local pgbench from to ticks
	rm -f "$work"/latency.*
	"$pg_bin/pgbench" -n -M prepared -c "$clients" -j 2 -T $((warmup + seconds + 60)) -f "$pg_scripts/$1.sql" \
		-D "accounts=$pg_accounts" -l --log-prefix "$work/latency" -h 127.0.0.1 -p "$pg_advertised" -U postgres postgres \
		&>"$work/pgbench.log" &
	pgbench=$!
	retry pg_counts "$clients" "pg_stat_activity WHERE application_name = 'pgbench'" || fail "$(cat "$work/pgbench.log")"
	sleep "$warmup"
	ticks=$(pg_ticks) from=$(date +%s.%N)
	sleep "$seconds"
	to=$(date +%s.%N) ticks=$(($(pg_ticks) - ticks))
	kill -ALRM $pgbench
	wait $pgbench || fail "$(cat "$work/pgbench.log")"
	awk -v from="$from" -v to="$to" '{t = $5 + $6 / 1e6} t >= from && t < to {print $3}' "$work"/latency.* | sort -n |
		jq -s "{rate: (length / ($to - $from)), p99_ms: (.[length * 0.99 | floor] / 1000),
			cpu_us: ($ticks * 1e6 / $(getconf CLK_TCK) / length)}"
}
