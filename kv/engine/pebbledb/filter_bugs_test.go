//go:build sim

package pebbledb

import (
	"testing"

	"github.com/shoal-kv/shoal/test/testkit/bugs"
)

func TestDeliberateBugsInFilters(t *testing.T) {
	bugs.Catch(t, "TestBothKindsOfFilterShowEveryKey", bugs.Bug{
		Name: "old-filter-is-asked-for-a-prefix", File: "filter.go",
		Old:    "return recordPrefixLen(prefix) > 0 ||",
		Broken: "return",
	})
}
