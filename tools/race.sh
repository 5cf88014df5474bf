#!/usr/bin/env bash
# Runs a test binary that has the race detector: go test -race -exec tools/race.sh. The Makefile calls it.
#
# All timers of a bubble of testing/synctest share one state in the race detector. Go's runtime does not guard that
# state, so the process crashes in the detector if two threads fire such timers at the same moment. The packages that run
# whole clusters in bubbles therefore use one thread. The detector still finds their races, because it looks for accesses
# that nothing orders, whether or not they overlap in time.
case ${1##*/} in
replica.test | replicatest.test | test_raftstore.test | transport.test) exec "$@" -test.cpu=1 ;;
*) exec "$@" ;;
esac
