package playground

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
)

const (
	pollEvery = 100 * time.Millisecond
	// tellAfter is how long the same item must be missing before it is reported.
	tellAfter = 10 * time.Second
)

// cluster is the information that readiness depends on.
type cluster interface {
	Stores(ctx context.Context) ([]api.Store, error)
	Regions(ctx context.Context) ([]api.Region, error)
	// CheckRegions returns the regions in a state such as miss-peer.
	CheckRegions(ctx context.Context, state string) ([]api.Region, error)
}

// waitReady polls until nothing is missing. It sends a message if the same item has been missing for some
// time. The last message is empty and means ready.
func waitReady(ctx context.Context, c cluster, stores int, missing chan<- string) {
	poll := time.NewTicker(pollEvery)
	defer poll.Stop()
	last, since := "", time.Now()
	for {
		now := whatIsMissing(ctx, c, stores)
		switch {
		case now == "":
			send(ctx, missing, "")
			return
		case now != last:
			last, since = now, time.Now()
		case time.Since(since) > tellAfter:
			send(ctx, missing, now)
			since = time.Now()
		}
		select {
		case <-ctx.Done():
			return
		case <-poll.C:
		}
	}
}

func send(ctx context.Context, to chan<- string, s string) {
	select {
	case to <- s:
	case <-ctx.Done():
	}
}

// whatIsMissing returns "" if every region has a leader and all the replicas that its placement rules ask
// for, each caught up. With few stores, a region needs only one replica per store.
func whatIsMissing(ctx context.Context, c cluster, stores int) string {
	known, err := c.Stores(ctx)
	if err != nil {
		return err.Error()
	}
	up := 0
	for _, s := range known {
		if s.Store.StateName == "Up" {
			up++
		}
	}
	if up < stores {
		return fmt.Sprintf("%d of %d stores are up", up, stores)
	}
	regions, err := c.Regions(ctx)
	if err != nil {
		return err.Error()
	}
	if len(regions) == 0 {
		return "there is no region yet"
	}
	for _, r := range regions {
		switch {
		case len(r.Pending) > 0:
			return fmt.Sprintf("%d of %d replicas of region %d must catch up", len(r.Pending), len(r.Peers), r.ID)
		case r.Leader == nil:
			return fmt.Sprintf("region %d has no leader", r.ID)
		}
	}
	short, err := c.CheckRegions(ctx, "miss-peer")
	if err != nil {
		return err.Error()
	}
	for _, r := range short {
		if len(r.Peers) < stores {
			return fmt.Sprintf("region %d needs more replicas than %d", r.ID, len(r.Peers))
		}
	}
	return ""
}
