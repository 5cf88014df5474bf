// Package replicatest tests a state machine of package replica as it will run: on several hosts that lose
// power, stop, and lose the connections to each other, while clients apply commands and read, and an
// administrator restores backups and changes the members.
//
//	func TestCounter(t *testing.T) {
//		replicatest.Run(t, replicatest.Test{
//			New:     func() replica.StateMachine { return replica.JSON(new(counter)) },
//			Command: func(*rand.Rand) []byte { return []byte("+1") },
//		})
//	}
//
// The hosts run the product's own code in virtual time, so half a minute takes a fraction of a second, and a
// run depends only on its seed. Run finds, among others:
//
//   - an Apply whose result depends on a clock, on random numbers or on the order of a map
//   - a snapshot that shares memory with the state, or lacks a part of it
//   - a Restore that keeps a part of the former state
//
// It also checks what package replica itself promises: each acknowledged command is applied once, no rejected
// one is, a read sees all that was acknowledged before, and a Restore takes effect on all hosts or on none.
package replicatest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoal-kv/shoal/replica"
)

// Test describes the state machine and its clients. Only New and Command are required.
type Test struct {
	// New returns a state machine in its first state.
	New func() replica.StateMachine
	// Command returns a client's next command.
	Command func(r *rand.Rand) []byte
	// Query reads a state machine that New has returned. Clients call it at all three levels of consistency. Its
	// result is compared with reflect.DeepEqual, and must not share memory with the state. It may be nil.
	Query func(m replica.StateMachine, r *rand.Rand) any
	// Check returns an error if a state is wrong. It is called after each command on each host. It may be nil.
	Check func(m replica.StateMachine) error
	// Hosts is the number of voters (3), Clients that of clients (4), and Seeds that of runs (20). One more host
	// takes the place of a voter from time to time.
	Hosts, Clients, Seeds int
	// Length is how long the faults last in each run, in virtual time (20 s).
	Length time.Duration
	// NoRestore leaves out Group.Restore, for a program that never calls it, and whose state cannot return to an
	// earlier one while Entry.Index grows.
	NoRestore bool
}

// seedVariable selects a single run.
const seedVariable = "REPLICATEST_SEED"

// Run fails t if one of the runs shows a fault. The message names the kind of the fault if it is known, and
// how to repeat the run.
func Run(t *testing.T, test Test) {
	t.Helper()
	for field, value := range map[*int]int{&test.Hosts: 3, &test.Clients: 4, &test.Seeds: 20} { // order-free
		if *field == 0 {
			*field = value
		}
	}
	if test.Length == 0 {
		test.Length = 20 * time.Second
	}
	first, last := uint64(1), uint64(test.Seeds)
	if chosen := os.Getenv(seedVariable); chosen != "" {
		seed, err := strconv.ParseUint(chosen, 10, 64)
		if err != nil {
			t.Fatalf("%s is %q, which is no number", seedVariable, chosen)
		}
		first, last = seed, seed
	}
	for seed := first; seed <= last; seed++ {
		c := newCluster(&test, seed)
		c.run()
		fault := diagnose(t, &test, slices.Concat(c.imported, c.history), seed)
		if fault == "" {
			fault = c.fault
		}
		if fault != "" {
			t.Fatalf("%s\n\nTo repeat it: %s=%d go test -run '^%s$'", fault, seedVariable, seed,
				strings.ReplaceAll(t.Name(), "/", "$/^"))
		}
	}
}

// applied is a command of the group's history, with the result on the first host that applied it.
type applied struct {
	replica.Entry
	result []byte
}

func (a *applied) String() string { return fmt.Sprintf("command %d (%.60q)", a.Index, a.Command) }

// same reports whether two results of queries are equal.
func same(a, b any) bool { return reflect.DeepEqual(a, b) }
