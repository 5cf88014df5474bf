#!/usr/bin/env bash
# Runs the test files of a checkout of TinyKV against this tree: tools/course.sh ../tinykv [flags of go test]. FLAGS may
# have more flags, which can be quoted as in a shell.
# For this run only, copies with the renames of docs/internals/course.md replace this tree's own tests.
set -euo pipefail
from=$(cd "${1:?the directory of a checkout of TinyKV}" && pwd)
shift
cd "$(dirname "$0")/.."
mapfile -t flags < <(xargs -r -n 1 printf '%s\n' <<<"${FLAGS:-}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

renames=$(awk -F'`' '/^## /{here = /Renames/} here && /^\| `/{print $2 "\t" $4}' docs/internals/course.md)
replace=() packages=()
for dir in raft kv/server kv/test_raftstore; do
	files=("$from/$dir"/*_test.go)
	[ -e "${files[0]}" ] || continue
	packages+=("./$dir")
	for own in "$dir"/*_test.go; do
		[[ $own == */tinykv_helpers_test.go ]] || replace+=("\"$PWD/$own\": \"\"")
	done
	mkdir -p "$work/$dir"
	for file in "${files[@]}"; do
		text=$(<"$file")
		while IFS=$'\t' read -r old new; do
			text=${text//"$old"/"$new"}
		done <<<"$renames"
		copy=$dir/tinykv_$(basename "$file")
		printf '%s\n' "$text" >"$work/$copy"
		replace+=("\"$PWD/$copy\": \"$work/$copy\"")
	done
done
[ ${#packages[@]} -gt 0 ] || { echo "$from has no test files in raft, kv/server or kv/test_raftstore" >&2; exit 1; }
(IFS=,; printf '{"Replace": {%s}}\n' "${replace[*]}") >"$work/overlay.json"
go test -overlay "$work/overlay.json" -vet=off -count=1 -timeout 60m "${packages[@]}" "$@" "${flags[@]}"
