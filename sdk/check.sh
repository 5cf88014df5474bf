#!/usr/bin/env bash
# Installs the pinned tools of the clients for Python and TypeScript, lints and checks their types, and prepares what
# test/sdk needs: bin/sdk/venv, sdk/typescript/dist, and the packages in bin/sdk/package. `make test-sdk` calls it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
out=$PWD/bin/sdk

check_python() {
	local bin=$out/venv/bin
	[ -x "$bin/pip" ] || "${PYTHON:-python3}" -m venv "$out/venv"
	cd sdk/python
	"$bin/pip" install -q --disable-pip-version-check --no-compile -r requirements-dev.txt
	"$bin/ruff" check -q --no-cache . ../../tools/bench/shop
	"$bin/ruff" format -q --no-cache --diff . ../../tools/bench/shop
	"$bin/mypy" --no-error-summary --cache-dir "$out/mypy" src tests ../../tools/bench/shop/shop.py
}

check_typescript() {
	rm -rf "$out/package"
	tools/package/sdk.sh "$out/package" # installs the tools, and runs tsc
	cd sdk/typescript && npm run --silent lint
}

check_python &
python=$! status=0
check_typescript &
typescript=$!
wait $python || status=1
wait $typescript || status=1
exit $status
