#!/usr/bin/env bash
# Packs a binary for Linux: pack.sh ARCH BINARY DIRECTORY writes a .tar.gz and a .deb. `make package` runs it.
# SHOAL is the same program for this machine: it writes the manual pages. LICENSES is the result of `make licenses`.
# The bytes depend on the commit alone.
set -euo pipefail
export ARCH=$1 VERSION SOURCE_DATE_EPOCH
binary=$(realpath "$2") out=$(mkdir -p "$3" && realpath "$3") shoal=$(realpath "${SHOAL:-bin/shoal}")
licenses=$(realpath -e "${LICENSES:-bin/licenses}")
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
source=$here/../..
"$here/check-licenses.sh" "$binary" "$licenses"
VERSION=${VERSION:-$("$shoal" version | sed -n 's/^Release Version: *//p')}
SOURCE_DATE_EPOCH=$(git -C "$source" log -1 --format=%ct)

name=shoal-$VERSION-linux-$ARCH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# These are the Makefile's flags. `go tool` would ignore them, and compile the standard library a second time.
GOWORK=off GOBIN=$work GOFLAGS='-buildvcs=false -trimpath -gcflags=all=-dwarf=false' \
	go install -C "$here" -ldflags=-w -toolexec 'env GOGC=off GOMEMLIMIT=1GiB' tool
umask 022
mkdir "$work/$name"
cd "$work/$name"

install -D "$binary" usr/bin/shoal
install -D -m 644 -t usr/lib/systemd/system "$source"/etc/systemd/*.service
install -D -m 644 -t etc/shoal "$source"/etc/shoal/*.toml
install -D -m 644 "$source/LICENSE" usr/share/doc/shoal/copyright
cp -R --no-preserve=mode "$licenses" usr/share/doc/shoal/licenses
install -D -m 644 -t usr/share/shoal/prometheus "$source"/etc/prometheus/*.yml
install -D -m 644 -t usr/share/shoal/grafana "$source"/etc/grafana/*.json
"$shoal" gen man --path usr/share/man/man1 >/dev/null
mkdir -p usr/share/bash-completion/completions usr/share/zsh/vendor-completions usr/share/fish/vendor_completions.d
"$shoal" completion bash >usr/share/bash-completion/completions/shoal
"$shoal" completion zsh >usr/share/zsh/vendor-completions/_shoal
"$shoal" completion fish >usr/share/fish/vendor_completions.d/shoal.fish
install "$here"/*install.sh "$here/preremove.sh" .
find . -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
"$work/nfpm" package --config "$here/nfpm.yaml" --packager deb --target "$out/shoal_${VERSION}_$ARCH.deb" >/dev/null

rm preremove.sh
cd ..
tar --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c "$name" | gzip -n >"$out/$name.tar.gz"
