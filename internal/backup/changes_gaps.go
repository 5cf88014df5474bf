package backup

import (
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/pdapi"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/watch"
)

// A record of changes also has the gaps of its batch, as rows of package gap with the cause as the old value.
// So a gap is durable together with the first resolved timestamp beyond it. A replay skips these rows, also
// that of an earlier release, because no moment reaches their commit timestamp.

// gapRow returns the row of a gap.
func gapRow(g *watch.Gap) *cdcpb.Event_Row {
	row := (&gap.Gap{Start: g.Start, End: g.End, Timestamp: g.After}).Row()
	row.OldValue = []byte(g.Cause)
	return row
}

// noteGaps remembers the earliest gap, and the earliest doubt, among those of a record.
func (c *Changes) noteGaps(e *cdcpb.ChangeDataEvent) {
	for _, event := range e.Events {
		for _, row := range event.GetEntries().GetEntries() {
			g, ok := gap.OfRow(row)
			if !ok {
				continue
			}
			first := &c.gap
			if len(row.OldValue) == 0 {
				first = &c.doubt
			}
			if *first == nil || g.Timestamp < (*first).After {
				*first = &watch.Gap{Range: watch.Range{Start: g.Start, End: g.End}, After: g.Timestamp, Cause: string(row.OldValue)}
			}
		}
	}
}

// Doubt records that the cluster may not report the gaps from End on. The record is a gap without a cause.
func (c *Changes) Doubt() error {
	return c.Append(watch.Batch{Gaps: []watch.Gap{{After: c.End}}, Resolved: c.End})
}

// Doubted returns a warning if the changes up to a timestamp may have a gap that no store has reported, and
// otherwise "".
func (c *Changes) Doubted(until uint64) string {
	if c.doubt == nil || c.doubt.After >= until {
		return ""
	}
	return fmt.Sprintf("a store of an earlier release ran after %s, so gaps may be missed: "+
		"the changes may lack a bulk load or the deletion of a range", moment(c.doubt.After))
}

// Gap returns the earliest gap that the state at a timestamp may lack, or nil.
func (c *Changes) Gap(until uint64) *watch.Gap {
	if c.gap == nil || c.gap.After >= until {
		return nil
	}
	return c.gap
}

// DescribeGap returns a sentence about a gap in the changes.
func DescribeGap(g *watch.Gap) string {
	text := fmt.Sprintf("the changes have a gap after %s: they may lack %s", moment(g.After), g.Cause)
	switch {
	case len(g.End) > 0:
		return fmt.Sprintf("%s in the keys from %q to %q", text, g.Start, g.End)
	case len(g.Start) > 0:
		return fmt.Sprintf("%s in the keys from %q on", text, g.Start)
	}
	return text
}

// MissesGaps reports whether a store of an earlier release runs, which records no gaps. Stores that do not
// answer do not count.
func MissesGaps(ctx context.Context, pd *pdapi.Client) (bool, error) {
	stores, err := pd.Stores(ctx)
	var misses atomic.Bool
	var group errgroup.Group
	group.SetLimit(askedAtOnce)
	for i := range stores {
		group.Go(func() error {
			conn, err := rpc.Dial(stores[i].Store.Address, pd.Security())
			if err != nil {
				return err
			}
			if missesGaps(ctx, conn) {
				misses.Store(true)
			}
			return conn.Close()
		})
	}
	err = cmp.Or(err, group.Wait())
	return misses.Load(), err
}

// askedAtOnce is the number of stores that MissesGaps asks at a time, and askTimeout limits the wait for one.
const askedAtOnce, askTimeout = 16, 3 * time.Second

// missesGaps opens a stream without feeds, whose header shows whether the store reports gaps.
func missesGaps(ctx context.Context, conn *grpc.ClientConn) bool {
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(ctx, gap.Metadata, "true"), askTimeout)
	defer cancel()
	stream, err := cdcpb.NewChangeDataClient(conn).EventFeed(ctx)
	if err != nil {
		return false
	}
	_ = stream.CloseSend() // Recv returns its error
	if _, err = stream.Recv(); !stderrors.Is(err, io.EOF) {
		return status.Code(err) == codes.Unimplemented
	}
	header, err := stream.Header()
	return err == nil && len(header.Get(gap.Metadata)) == 0
}
