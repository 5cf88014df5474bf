#!/usr/bin/env bash
# check-licenses.sh BINARY DIRECTORY fails unless the directory has a licence for each module in the binary. `make licenses`
# follows the imports for one architecture, so only the binary itself shows whether a module was missed.
set -euo pipefail

# A module that is followed by "=>" is replaced by Shoal's own code.
modules=$(go version -m "$1" | awk '$1 == "dep" { all[last = $2] } $1 == "=>" { delete all[last] } END { for (m in all) print m }')
if [ -z "$modules" ]; then
	echo "$1 names no modules" >&2
	exit 1
fi

# A licence lies in its module's folder or below it, and belongs to the longest module above it: the licence of
# example.com/a/v2 does not cover example.com/a.
declare -A covered
for module in $modules; do
	covered[$module]=no
done
while read -r folder; do
	while [[ ! -v covered[$folder] && $folder == */* ]]; do
		folder=${folder%/*}
	done
	covered[$folder]=yes
done < <(cd "$2" && find . -type f -size +0 \( -iname 'licen[cs]e*' -o -iname 'copying*' \) -printf '%P\n')

status=0
for module in $modules; do
	if [ "${covered[$module]}" = no ]; then
		echo "$2 has no licence for $module, which $1 links" >&2
		status=1
	fi
done
exit $status
