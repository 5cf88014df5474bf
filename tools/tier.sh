#!/usr/bin/env bash
# Runs the tests of one tier: tools/tier.sh TIER go test [flags]. The Makefile calls it.
#
#   e2e, sim     the tests in files with this build tag. The tag alone would also run the untagged tests of each
#                package, which `make test` has already run.
#   long:        all tests of the packages that have a full size (they import test/testkit/size or bugs)
#   long:NAME    the test NAME, or NAME/SUBTEST, in these packages
#   long:list    prints the tests in the files that have a full size
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
tier=$1
shift

# files prints the test files that match a pattern; packages and tests read such a list.
files() { grep -rlE --include='*_test.go' --exclude-dir={bin,testdata,examples,monitoring} -e "$1" . | sort; }
# The slowest packages begin first, so that no core is idle at the end: those of the commands, then those in test/.
packages() { sed -E 's|/[^/]*$||; s#^\./(cmd/shoal|cli/ctl)$#~&#' | LC_ALL=C sort -ru | tr -d '~'; }
tests() { xargs -r grep -hoE '^func (Test|Fuzz|Example)[A-Za-z0-9_]*' | cut -c6- | grep -vx TestMain | sort -u; }

sized='/shoal/test/testkit/(size|bugs)"'
case $tier in
e2e | sim)
	tagged=$(files "^//go:build (.* )?$tier( |\$)")
	tags=$tier run="^($(tests <<<"$tagged" | paste -sd '|' -))\$" selected=$(packages <<<"$tagged")
	;;
long:list)
	for file in $(files "$sized"); do echo "${file#./}: $(tests <<<"$file" | xargs)"; done | grep -v ': $'
	exit
	;;
long:)
	tags=e2e,sim run=. selected=$(files "$sized" | packages)
	;;
long:*)
	name=${tier#long:}
	tags=e2e,sim run="^${name//\//\$/^}\$"
	selected=$(files "^func ${name%%/*}\\(" | packages) ||
		{ echo "There is no test $name: make test-long NAME=list prints the names." >&2; exit 2; }
	;;
*)
	echo "There is no tier $tier." >&2
	exit 2
	;;
esac
# shellcheck disable=SC2206 # one argument for each package
command=("$@" -tags "badger,$tags" -run "$run" $selected)
[[ $tier == long:* ]] || exec "${command[@]}"

# go test succeeds if the tests skip, or if the name selects none. A release relies on this run, so it fails then.
log=$(mktemp)
trap 'rm -f "$log"' EXIT
"${command[@]}" | tee "$log"
if grep -e '--- SKIP: ' "$log" | grep -v ' TestScreenshots '; then
	echo "These tests did not run; their reasons are above." >&2
	exit 1
fi
grep -q -e "--- PASS: ${name:+$name }" "$log" || { echo "No test ${name:-} has run." >&2; exit 1; }
