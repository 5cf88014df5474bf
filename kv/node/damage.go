package node

import (
	"context"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore"
)

// maxDamaged limits the queued reports of damaged tables. The engine repeats a report while it finds the
// damage.
const maxDamaged = 16

// damageReports passes the engine's reports of damaged tables to the store, which finds the regions that own
// the data. The engine may report before the store exists, and must not block.
type damageReports chan map[engine.CF]engine.Range

func (r damageReports) tell(spans map[engine.CF]engine.Range) {
	select {
	case r <- spans:
	default:
	}
}

// deliver passes the reports to the store until ctx ends.
func (r damageReports) deliver(ctx context.Context, to *raftstore.Store) {
	for {
		select {
		case spans := <-r:
			to.FindDamage(ctx, spans)
		case <-ctx.Done():
			return
		}
	}
}
