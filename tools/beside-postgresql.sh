#!/usr/bin/env bash
# Compares Shoal's transactions with PostgreSQL's: make measure NAME=postgresql FLAGS="--turns 7".
#
#   --turns N        runs of each row, which alternate; the table has their medians (default 7)
#   --seconds N      measured time of a run (default 10)
#   --warmup N       seconds before that, on the same connections, which are not measured (default 2)
#   --clients N      concurrent clients (default 64)
#   --accounts N     only the plain bank, gets and scans, with so many accounts instead of 10,000, and 1 GiB of memory for each store
#   --only PATTERN   only the rows whose names match this regular expression
#   --baseline FILE  another build of shoal, which takes part too
#   --shoal FILE     the build to measure (default bin/shoal)
#   --port N         the first of PostgreSQL's three ports; Shoal's ports have the offsets N, N+100 and N+200
#
# Both keep three copies on this machine, and a commit is on two disks: PostgreSQL has two synchronous standbys, of
# which one must answer. Its clients lock the rows that they read, and compute the new values from them, as Shoal's do.
# Only an add is a single UPDATE. The system "own client" is package shoal; the other rows of Shoal use client-go.
# It needs PostgreSQL's programs, which it finds with pg_config. As root it runs them as the user postgres.
set -euo pipefail
turns=7 seconds=10 warmup=2 clients=64 accounts='' only=. baseline='' shoal=bin/shoal port=14500
while [ $# -gt 0 ]; do
	case $1 in
	--turns | --seconds | --warmup | --clients | --accounts | --only | --baseline | --shoal | --port) declare "${1#--}=${2:?$1 needs a value}" ;;
	*) sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2 ;;
	esac
	shift 2
done
bin=$(pg_config --bindir 2>/dev/null) || true
[ -x "$bin/pgbench" ] || { echo "PostgreSQL is missing: install the package postgresql." >&2; exit 2; }
shoal=$(realpath -e "$shoal") tools=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
[ -z "$baseline" ] || baseline=$(realpath -e "$baseline")

large=$accounts accounts=${accounts:-10000}
dir=$(mktemp -d) playgrounds=() as=()
if [ "$(id -u)" = 0 ]; then
	chown postgres "$dir"
	as=(runuser -u postgres --)
fi
cd "$dir"
pg() { "${as[@]}" "$bin/$1" "${@:2}"; }
sql() { pg psql -XAtq -v ON_ERROR_STOP=1 -h 127.0.0.1 -p "$port" -d postgres -c "$1"; }
fail() { echo "$1" >&2; exit 1; }
await() { for _ in $(seq 300); do "$@" && return; sleep 0.2; done; return 1; }
finish() {
	for p in "${playgrounds[@]}"; do kill "$p" 2>/dev/null || true; done
	for n in 2 1 0; do
		if [ -f "$dir/pg$n/postmaster.pid" ]; then pg pg_ctl -s -D "$dir/pg$n" -m immediate stop || true; fi
	done
	wait
	cd /
	rm -rf "$dir"
}
trap finish EXIT
trap 'exit 1' INT TERM

start_postgres() { pg pg_ctl -s -w -D "pg$1" -l "$dir/pg$1.log" -o "-p $((port + $1))" start || fail "$(cat "pg$1.log")"; }
synchronous() { [ "$(sql "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'")" = 2 ]; }
pg initdb -N -A trust -D pg0 >/dev/null
cat >>pg0/postgresql.conf <<END
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
max_connections = $((clients + 20))
shared_buffers = 256MB
fsync = on
synchronous_commit = on
END
start_postgres 0
for t in "accounts:$accounts" counters:10 counter:1; do # a row has about the 128 bytes of the benchmark's values
	sql "CREATE TABLE ${t%:*} (id int PRIMARY KEY, amount bigint NOT NULL, pad text NOT NULL) WITH (fillfactor = 80);
		INSERT INTO ${t%:*} SELECT i, 1000, repeat('x', 120) FROM generate_series(1, ${t#*:}) i"
done
sql "VACUUM ANALYZE"
for n in 1 2; do
	pg pg_basebackup -N -R -c fast -h 127.0.0.1 -p "$port" -D "pg$n"
	start_postgres $n
done
sql "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'"
sql "SELECT pg_reload_conf()" >/dev/null
await synchronous || fail "The two standbys are not synchronous."

cat >bank.sql <<'END'
\set x random(1, :accounts)
\set y 1 + (:x + random(0, :accounts - 2)) % :accounts
\set a least(:x, :y)
\set b greatest(:x, :y)
\set part random(1, 100) * (case when :x < :y then 1 else -1 end)
BEGIN;
SELECT max(amount) FILTER (WHERE id = :a) AS va, max(amount) FILTER (WHERE id = :b) AS vb
  FROM (SELECT id, amount FROM accounts WHERE id IN (:a, :b) ORDER BY id FOR UPDATE) locked \gset
\set va :va - :part
\set vb :vb + :part
UPDATE accounts SET amount = CASE WHEN id = :a THEN :va::bigint ELSE :vb::bigint END WHERE id IN (:a, :b);
COMMIT;
END
cat >scan.sql <<'END'
\set k random(1, :accounts)
SELECT * FROM accounts WHERE id >= :k ORDER BY id LIMIT 10;
END
cat >hot.sql <<'END'
\set k random(1, 10)
BEGIN;
SELECT amount AS v FROM counters WHERE id = :k FOR UPDATE \gset
\set v :v + 1
UPDATE counters SET amount = :v WHERE id = :k;
COMMIT;
END
echo 'UPDATE counter SET amount = amount + 1 WHERE id = 1;' >add.sql
cat >get.sql <<'END'
\set k random(1, :accounts)
SELECT * FROM accounts WHERE id = :k;
END

declare -A pd
start_shoal() { # name, binary, flags
	local offset=$((port + 100 * ${#playgrounds[@]}))
	"$2" playground --port-offset "$offset" --data-dir "$dir/$1" "${@:3}" >"$1.log" 2>&1 &
	playgrounds+=($!) pd[$1]=127.0.0.1:$((2379 + offset))
	await grep -qs '^ready' "$1.log" || fail "$(cat "$1.log")"
}
printf '[pessimistic-txn]\nin-memory = true\n' >memory.toml
echo 'memory-usage-limit = "1GiB"' >large.toml
start_shoal Shoal "$shoal" ${large:+--kv.config large.toml}
[ -n "$large" ] || start_shoal in-memory "$shoal" --kv.config memory.toml
[ -z "$baseline" ] || start_shoal baseline "$baseline" ${large:+--kv.config large.toml}

# The keys are written before the first turn, so that no run pays for the flushes and compactions of a load.
for address in "${pd[@]}"; do
	load=("$shoal" bench txn --pd "$address" -q --duration 1s --warmup 0s)
	"${load[@]}" --prefix hot/ --keys 10 --workload read >/dev/null
	"${load[@]}" --prefix add/ --keys 1 --workload add --client shoal >/dev/null
	if [ -n "$large" ]; then
		"$tools/bench/accounts.sh" "$accounts" | "$shoal" ctl kv import - --format csv --ingest --pd "$address" >&2
	else
		"${load[@]}" --prefix bank/ --keys "$accounts" >/dev/null
	fi
done
[ -z "$large" ] || { sql CHECKPOINT && sleep 10; }

# ticks prints the CPU time of PostgreSQL's servers: each postmaster, its ended children, and its living ones.
ticks() {
	for n in 0 1 2; do
		p=$(head -1 "pg$n/postmaster.pid")
		echo "$p"
		pgrep -P "$p"
	done | sed 's|.*|/proc/&/stat|' | { xargs cat 2>/dev/null || true; } |
		sed 's/.*) //' | awk '{t += $12 + $13 + $14 + $15} END {print t}'
}
# A run adds a line to the file runs: workload, system, rate, p99 in ms, the servers' CPU in µs, and aborts per commit.
#
# pgbench has no warm-up, and new connections have cold plans. So it runs for longer, and only the transactions count
# that end in the measured time. Its log has a transaction's latency in field 3, and its end in fields 5 and 6.
connected() { [ "$(sql "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'")" -ge "$clients" ]; }
run_postgres() { # workload, script
	local pgbench from to used n
	[[ $1 =~ $only ]] || return 0
	rm -f latency.*
	pg pgbench -n -M prepared -c "$clients" -j 2 -T $((warmup + seconds + 4)) -f "$2" -D "accounts=$accounts" \
		-l --log-prefix latency -h 127.0.0.1 -p "$port" postgres >out 2>&1 &
	pgbench=$!
	await connected || fail "$(cat out)"
	sleep "$warmup"
	used=$(ticks) from=$(date +%s.%N)
	sleep "$seconds"
	used=$(($(ticks) - used)) to=$(date +%s.%N)
	wait "$pgbench" || fail "$(cat out)"
	awk -v from="$from" -v to="$to" '{t = $5 + $6 / 1e6} t >= to {later = 1} t >= from && t < to {print $3}
		END {exit !later}' latency.* | sort -n >measured || fail "pgbench ended too early: the machine is too busy."
	n=$(wc -l <measured)
	printf '%s\tPostgreSQL\t%s\t%s\t%s\t0\n' "$1" "$(awk "BEGIN {print $n / ($to - $from)}")" \
		"$(awk -v n="$n" 'NR == int(n * .99) {print $1 / 1000}' measured)" \
		"$((used * 1000000 / $(getconf CLK_TCK) / n))" | tee -a runs >&2
}
run_shoal() { # workload, systems, flags
	[[ $1 =~ $only ]] || return 0
	for system in $2; do
		local address=${pd[$system]:-} client=client-go
		[ "$system" != own ] || address=${pd[Shoal]} client=shoal system='own client'
		[ -n "$address" ] || continue
		"$shoal" bench txn --pd "$address" -q -o json --clients "$clients" --duration "${seconds}s" --warmup "${warmup}s" \
			--seed "$RANDOM" --client "$client" --loaded "${@:3}" >out
		perl -MJSON::PP -0ne 'BEGIN { @name = splice @ARGV, 0, 2 } $r = decode_json($_); $t = $r->{total};
			die "$name[0]: $r->{first_error}\n" if $t->{errors};
			print join("\t", @name, $t->{per_second}, $t->{p99_us} / 1000, $r->{cost}{servers_us_per_op},
				$r->{aborts_per_commit} // 0), "\n"' "$1" "$system" out | tee -a runs >&2
	done
}

for turn in $(seq "$turns"); do
	echo "turn $turn of $turns" >&2
	both='Shoal baseline' bank=(--prefix bank/ --keys "$accounts") hot=(--prefix hot/ --workload rmw --keys 10)
	[ $((turn % 2)) = 1 ] || both='baseline Shoal'
	run_postgres bank bank.sql
	run_shoal bank "own $both" "${bank[@]}"
	[ -n "$large" ] || run_shoal 'bank, one phase' "$both" "${bank[@]}" --async-commit --one-pc
	[ -n "$large" ] || run_shoal 'bank, pessimistic' "$both in-memory" "${bank[@]}" --pessimistic
	run_postgres 'get of an account' get.sql
	run_shoal 'get of an account' "own $both" "${bank[@]}" --workload read
	run_postgres 'scan of ten accounts' scan.sql
	run_shoal 'scan of ten accounts' "own $both" "${bank[@]}" --workload scan
	[ -z "$large" ] || continue
	run_postgres 'ten keys' hot.sql
	run_shoal 'ten keys' own "${hot[@]}"
	run_shoal 'ten keys, pessimistic' "$both" "${hot[@]}" --pessimistic
	run_shoal 'ten keys, fair, one phase' 'Shoal in-memory' "${hot[@]}" --pessimistic --fair --async-commit --one-pc
	run_shoal 'ten keys, optimistic' "$both" "${hot[@]}"
	run_postgres 'adds to one key' add.sql
	run_shoal 'adds to one key' own --prefix add/ --workload add --keys 1
done
[ "$(sql 'SELECT sum(amount) FROM accounts')" = $((accounts * 1000)) ] || fail "The total of PostgreSQL's bank has changed."

echo "Medians of $turns runs of $seconds s, $clients clients; $(pg postgres --version)"
echo "| workload | system | per second | ÷ PostgreSQL | p99 ms | servers' CPU µs | aborts per commit |"
echo '|---|---|--:|--:|--:|--:|--:|'
perl -F'\t' -lane '$row = "$F[0] | $F[1]"; push @rows, $row unless $runs{$row}; push @{$runs{$row}}, [@F[2 .. 5]];
	END { for $row (@rows) {
		@m = map { $i = $_; @s = sort { $a <=> $b } map { $_->[$i] } @{$runs{$row}}; ($s[$#s / 2] + $s[@s / 2]) / 2 } 0 .. 3;
		$postgres = $m[0] if $row =~ /PostgreSQL/;
		printf "| %s | %.0f | %.2f | %.1f | %.0f | %.2f |\n", $row, $m[0], $m[0] / $postgres, @m[1 .. 3] } }' runs
