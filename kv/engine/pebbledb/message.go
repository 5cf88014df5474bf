package pebbledb

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/internal/userdata"
)

// comparer orders keys as pebble does by default, and shows them in pebble's errors and messages as the rest
// of this program does, so that the log can hide them (package userdata).
func comparer() *pebble.Comparer {
	c := *pebble.DefaultComparer
	c.FormatKey = func(key []byte) fmt.Formatter { return userdata.Key(key) }
	return &c
}
