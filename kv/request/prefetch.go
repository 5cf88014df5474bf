package request

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// A Prefetcher lets the searches for the keys of one command overlap at the disk. The command still reads key
// by key, but when one key waits for the disk, the shell loads the next ones into the engine's cache.
type Prefetcher interface {
	// At precedes the search for the key with an index. The indexes ascend.
	At(i int)
	End()
}

// Load reads what a command is going to read of a user's key, and drops the result. The snapshot is not the
// command's. Several goroutines call it at the same time.
type Load func(snap engine.Snapshot, key []byte)

// Prefetch returns the Prefetcher for the keys of a request with a Context. End must follow.
func (r *Rules) Prefetch(c *kvrpcpb.Context, keys [][]byte, load Load) Prefetcher {
	if len(keys) < 2 || load == nil || r.NewPrefetcher == nil {
		return noPrefetcher{}
	}
	return r.NewPrefetcher(keyspace.SpaceOf(keys[0], c.GetApiVersion() == keyspace.V2), keys, load)
}

type noPrefetcher struct{}

func (noPrefetcher) At(int) {}
func (noPrefetcher) End()   {}
