// Package leaks (internal) finds goroutines that the tests of a package with schedulers leave behind.
package leaks

import (
	"testing"

	"go.uber.org/goleak"
)

// Main runs the tests, and fails if they leave a goroutine.
func Main(m *testing.M) {
	goleak.VerifyTestMain(m,
		// etcd closes the connections between members only after their timeout, some seconds later.
		goleak.IgnoreAnyFunction("net/http.(*persistConn).readLoop"),
		goleak.IgnoreAnyFunction("net/http.(*persistConn).writeLoop"),
		goleak.IgnoreAnyFunction("net/http.(*connReader).backgroundRead"),
		goleak.IgnoreAnyFunction("net/http.(*conn).serve"),
		// A rotated log file keeps one goroutine until the process ends.
		goleak.IgnoreAnyFunction("gopkg.in/natefinch/lumberjack%2ev2.(*Logger).millRun"),
	)
}
