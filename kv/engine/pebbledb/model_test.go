//go:build e2e

package pebbledb_test

import (
	"testing"

	"github.com/shoal-kv/shoal/kv/engine/enginetest"
)

func TestModel(t *testing.T) { eachKind(t, enginetest.RunModel) }
