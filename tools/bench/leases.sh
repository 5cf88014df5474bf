#!/usr/bin/env bash
# Measures leases and locks beside the JSON gateway of three etcd members. Its flags are those of leasebench.
set -euo pipefail
# shellcheck source=tools/bench/gateways.sh
source "$(dirname "${BASH_SOURCE[0]}")/gateways.sh"
needs etcd curl
go build -o "$work/leasebench" ./tools/bench/leasebench
start_shoal txn
start_etcd
"$work/leasebench" -shoal "${url[txn]}" -etcd "${url[etcd]}" "$@"
