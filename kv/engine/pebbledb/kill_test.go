//go:build e2e

package pebbledb_test

import (
	"testing"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/enginetest"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
)

func TestKilledProcess(t *testing.T) {
	enginetest.RunKill(t, enginetest.KillHarness{Kills: 20, Batches: 300, Open: func(dir string) (engine.Engine, error) {
		return pebbledb.Open(pebbledb.Options{Dir: dir, MemTableBytes: 256 << 10, BlockCacheBytes: 4 << 20})
	}})
}
