// Package size (internal) selects how large a test is. Every tier runs its tests at their small size, and
// `make test-long` runs them at their full size, by setting SHOAL_TEST_SIZE=full.
package size

import (
	"os"
	"testing"
)

const variable = "SHOAL_TEST_SIZE"

// Full reports whether tests run at their full size. It panics on an unknown size, because a misspelled
// "full" would otherwise pass with the small tests.
func Full() bool {
	switch value := os.Getenv(variable); value {
	case "", "small":
		return false
	case "full":
		return true
	default:
		panic(variable + " is " + value + ": use small or full")
	}
}

// Pick returns the value for the selected size.
func Pick[T any](small, full T) T {
	if Full() {
		return full
	}
	return small
}

// OnlyFull skips a test that has no small size, such as a measurement.
func OnlyFull(t testing.TB) {
	t.Helper()
	if !Full() {
		t.Skip("runs only at full size: make test-long")
	}
}
