//go:build badger

package txn

import (
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/badgerdb"
)

func init() {
	engines["badger"] = func(dir string) (engine.Engine, error) { return badgerdb.Open(badgerdb.Options{Dir: dir}) }
}
