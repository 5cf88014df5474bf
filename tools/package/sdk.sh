#!/usr/bin/env bash
# Packs the clients for Python and TypeScript: sdk.sh DIRECTORY writes a wheel and an npm archive. It needs Python 3.15
# or later with venv, and npm. `make package` runs it.
set -euo pipefail
out=$(mkdir -p "$1" && realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../../sdk"
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Each package gets the licence, so it is packed from a copy.
cp -r python/{pyproject.toml,src} ../LICENSE "$work"
sed -i '/^license = /a license-files = ["LICENSE"]' "$work/pyproject.toml"
"${PYTHON:-python3}" -m venv "$work/venv"
"$work/venv/bin/pip" wheel -q --disable-pip-version-check --no-deps --wheel-dir "$out" "$work"

cd typescript
npm ci --silent --prefer-offline --no-audit --no-fund
rm -rf dist
npm run --silent build
cp -r package.json dist "$work"
cd "$work"
npm pack --silent --pack-destination "$out" >/dev/null
