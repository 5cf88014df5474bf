#!/usr/bin/env bash
# Runs a test binary that has the race detector: go test -race -exec tools/race.sh. The Makefile calls it.
#
# All timers of a bubble of testing/synctest share one state in the race detector. Go's runtime does not guard that
# state, so the process crashes in the detector if two threads fire such timers at the same moment. A binary with bubbles
# therefore runs on one thread. The detector still finds its races, because it looks for accesses that nothing orders,
# whether or not they overlap in time.
if grep -qF testing/synctest.Test "$1"; then
	exec "$@" -test.cpu=1
fi
exec "$@"
