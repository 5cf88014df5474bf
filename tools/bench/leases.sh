#!/usr/bin/env bash
# Measures leases and locks beside three etcd members. Its flags are those of leasebench.
set -euo pipefail
# shellcheck source=tools/bench/clusters.sh
source "$(dirname "${BASH_SOURCE[0]}")/clusters.sh"
needs etcd curl
go build -o "$work/leasebench" ./tools/bench/leasebench
start_shoal txn
start_etcd
"$work/leasebench" -pd "${pd[txn]}" -shoal "${url[txn]}" -etcd "${url[etcd]}" "$@"
