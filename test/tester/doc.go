// Package tester (internal) runs random programs against the real server code, and checks what they see.
// docs/internals/tester.md explains how to run it.
//
//	plan.go, draw*.go     a seed gives a Plan: a cluster, programs and events, as plain data
//	interpret.go          runs a Program through a client (client*.go), and reports a Record for each call
//	function.go           runs the steps of a transaction, and models what the manual says about them
//	run.go, events.go     run a Plan on a Cluster, and notice when nothing moves
//	commits.go            records all commits with a change feed, and finds the call that has made each one
//	check_*.go            judge the records, and what remains in the cluster
//	shrink.go             makes a failing Plan smaller
//
// An interpreter in another language needs only the JSON of a Job and of Records.
//
// No verdict depends on speed. A rule may require that something takes at least a certain time, but never at
// most, with one exception: a run fails if no call at all ends for a long time.
package tester
