package kvclient

import (
	"cmp"
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/waitline"
)

// readKind is a kind of read that has a limit.
type readKind uint8

const (
	noRead readKind = iota
	getRead
	batchRead
	scanRead
)

func kindOf(req keyclient.Request) readKind {
	switch req.(type) {
	case *kvrpcpb.GetRequest, *kvrpcpb.RawGetRequest:
		return getRead
	case *kvrpcpb.BatchGetRequest:
		return batchRead
	case *kvrpcpb.ScanRequest, *kvrpcpb.RawScanRequest:
		return scanRead
	}
	return noRead
}

// valuesAtOnce limits the reads of each kind that wait for one region, because the size of an answer is
// unknown until it has arrived. When a value of 8 MiB changes, its 10,000 long polls would otherwise ask for
// 80 GiB at once. Scans and batches count as if they were in their first step. The limit for all regions of a
// store together is 1.5 times this number, so a region that hangs leaves room for the others.
const valuesAtOnce = 32

// readLine names the reads that share a limit. A store that hangs must not delay the reads at other stores,
// and a region without a leader must not delay stale reads.
type readLine struct {
	// region is 0 in the line for the whole store.
	store, region uint64
	kind          readKind
	stale         bool
}

func (l readLine) width() int {
	width := valuesAtOnce
	if l.kind != getRead {
		width /= keyclient.FirstStep
	}
	if l.region == 0 {
		return width * 3 / 2
	}
	return width
}

// readLimits is an Env that limits the reads in progress.
type readLimits struct {
	keyclient.Env
	reads waitline.Lines[readLine]
}

// Exchange implements keyclient.Env. All callers enter their lines in the same order, the regions before the
// stores, so that no cycle of waits can form.
func (t *readLimits) Exchange(ctx context.Context, calls []keyclient.Call) {
	lines := make([]readLine, 0, 2)
	for i := range calls {
		if kind, to := kindOf(calls[i].Request), calls[i].Request.GetContext(); kind != noRead {
			store := to.Peer.GetStoreId()
			lines = append(lines, readLine{store, to.RegionId, kind, to.StaleRead}, readLine{store, 0, kind, to.StaleRead})
		}
	}
	slices.SortFunc(lines, func(a, b readLine) int {
		return cmp.Or(cmp.Compare(b.region, a.region), cmp.Compare(a.store, b.store))
	})
	for _, l := range slices.Compact(lines) {
		place := t.reads.Join(l, l.width())
		defer place.Leave()
		if !place.Wait(ctx) {
			for i := range calls {
				calls[i].Err, calls[i].Unsent = ctx.Err(), true
			}
			return
		}
	}
	t.Env.Exchange(ctx, calls)
}
