#!/usr/bin/env bash
# Measures leases and locks beside three etcd members. Its flags are those of leasebench.
set -euo pipefail
# shellcheck source=tools/bench/gateways.sh
source "$(dirname "${BASH_SOURCE[0]}")/gateways.sh"
needs etcd curl
go build -o "$work/leasebench" ./tools/bench/leasebench
start_shoal txn
pd=127.0.0.1:$((2379 + offset))
start_etcd
"$work/leasebench" -pd "$pd" -shoal "${url[txn]}" -etcd "${url[etcd]}" "$@"
