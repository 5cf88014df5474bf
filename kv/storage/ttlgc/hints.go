package ttlgc

import (
	"context"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// A client's scan steps over every expired value in its range. With short TTLs, these would outnumber the
// live values many times before the next pass. So a scan that meets many of them gives the worker a hint. The
// worker reads that range again, and decides for itself what has expired, so a wrong hint does no harm.

// maxHints limits the hints that wait.
const maxHints = 256

// hint is a part of a region in one column family.
type hint struct {
	part *metapb.Region
	cf   engine.CF
}

// Hint asks for the deletion of the expired values in a range within a region. It never blocks. Each region
// has at most one hint, so that frequent scans cannot crowd out those of other regions. Further hints are
// dropped: a range that is still slow is named again by its next scan.
func (w *Worker) Hint(r *metapb.Region, cf engine.CF, within engine.Range) {
	_, known := w.hinted.LoadOrStore(r.Id, nil)
	if known {
		return
	}
	part := &metapb.Region{Id: r.Id, RegionEpoch: r.RegionEpoch, StartKey: within.Start, EndKey: within.End}
	select {
	case w.hints <- hint{part, cf}:
	default:
		w.hinted.Delete(r.Id)
	}
}

// followHints runs beside the passes, so that neither waits for the other.
func (w *Worker) followHints(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case h := <-w.hints:
			w.follow(ctx, h)
		}
	}
}

func (w *Worker) follow(ctx context.Context, h hint) {
	defer w.hinted.Delete(h.part.Id)
	layout := w.opts.Layout()
	if layout == keyspace.V1 {
		return
	}
	if _, err := w.region(ctx, h.part, layout, h.cf); err != nil {
		w.failed(h.part, err)
	}
}
