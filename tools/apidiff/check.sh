#!/usr/bin/env bash
# check.sh APIDIFF [COMMIT] fails if a program that compiles against the promised packages of a release may not compile
# against this tree, unless the changelog lists the break. The default is the last release.
#
# The list in test/compat/promised finds only the names that are gone. apidiff also finds additions that break programs, such
# as a new method of an interface, or a field that makes a struct incomparable.
set -euo pipefail
apidiff=$1
cd "$(dirname "$0")/../.."
release=${2:-$(grep -oE '\b[0-9a-f]{40}\b' proto/feature/release.go | tail -n 1)}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/source"
git archive "$release" | tar -x -C "$work/source" ||
	{ echo "needs commit $release of the git history; \`git fetch --unshallow\` completes a shallow clone" >&2; exit 1; }

packages=$(sed -n 's|^//   - \[\(github.com/[^]]*\)\].*|\1|p' "$work/source/doc.go")
[ -n "$packages" ] || { echo "doc.go of $release lists no promised package" >&2; exit 1; }
packages+=" github.com/shoal-kv/shoal"

for package in $packages; do
	(cd "$work/source" && GOWORK=$PWD/kv/engine/badgerdb/badger.work "$apidiff" -w "$work/api" "$package")
	# The name and the type of a constant are promised, but not its value.
	"$apidiff" -incompatible "$work/api" "$package" | sed -e '/: value changed from /d' -e "s|^- |$package: |"
done >"$work/breaks"

go run ./test/compat/promise/breaks <"$work/breaks"
