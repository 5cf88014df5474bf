//go:build e2e

package robustness

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"
	pd "github.com/tikv/pd/client"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// placementKills returns the minimum number of times that the schedulers' leader is killed.
func placementKills() int { return size.Pick(3, 30) }

// killLeaders kills the schedulers' leader and starts it again, until over is set and the minimum number is
// reached. Between two kills clients have time to find their regions, because their library gives up after
// twenty seconds.
func (f *fleet) killLeaders(kills *atomic.Int32, over *atomic.Bool) {
	pause := time.Duration(size.Pick(6, 20)) * time.Second
	for !f.t.Failed() && (!over.Load() || int(kills.Load()) < placementKills()) {
		<-time.After(pause)
		if i := f.leader(); i >= 0 {
			f.Schedulers[i].Kill()
			<-time.After(time.Second)
			f.Schedulers[i].Start()
			kills.Add(1)
		}
		for limit := time.Now().Add(placementLimit()); !f.serves() && !f.t.Failed(); <-time.After(100 * time.Millisecond) {
			if time.Now().After(limit) {
				f.t.Errorf("the schedulers do not serve within %s after a kill", placementLimit())
			}
		}
	}
}

// serves reports whether all schedulers are healthy, and their leader knows the leader of each region.
func (f *fleet) serves() bool {
	var members []struct {
		Health bool `json:"health"`
	}
	if !f.ask(http.MethodGet, "/health", nil, &members) || len(members) < len(f.Schedulers) {
		return false
	}
	for _, m := range members {
		if !m.Health {
			return false
		}
	}
	regions := f.Regions()
	return len(regions) > 0 && !slices.ContainsFunc(regions, func(r process.Region) bool { return r.Leader.Store == 0 })
}

// leader returns the index of the leading scheduler, or -1 while no scheduler knows it.
func (f *fleet) leader() int {
	var l struct {
		URLs []string `json:"client_urls"`
	}
	if !f.ask(http.MethodGet, "/leader", nil, &l) || len(l.URLs) == 0 {
		return -1
	}
	return slices.IndexFunc(f.Endpoints(), func(u string) bool { return "http://"+u == l.URLs[0] })
}

// watchGrants continuously requests timestamps and IDs: each must be greater than the previous one. stop ends
// this and returns their numbers.
func (f *fleet) watchGrants() (stop func() (stamps, ids int)) {
	ctx, cancel := context.WithCancel(context.Background())
	urls := make([]string, len(f.Endpoints()))
	for i, u := range f.Endpoints() {
		urls[i] = "http://" + u
	}
	setup, end := context.WithTimeout(ctx, time.Minute)
	defer end()
	clock, err := pd.NewClientWithContext(ctx, urls, pd.SecurityOption{})
	require.NoError(f.t, err)
	dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, rpc.Security{}) }
	allocator, err := client.New(setup, urls, dial, zap.NewNop())
	require.NoError(f.t, err)
	var wg sync.WaitGroup
	var stamps, ids int
	wg.Go(func() {
		stamps = f.increases(ctx, "timestamp", func(ctx context.Context) (uint64, error) {
			physical, logical, err := clock.GetTS(ctx)
			return timestamp.Compose(physical, logical), err
		})
	})
	wg.Go(func() { ids = f.increases(ctx, "id", allocator.AllocID) })
	return func() (int, int) {
		cancel()
		wg.Wait()
		clock.Close()
		allocator.Close()
		return stamps, ids
	}
}

// increases requests one value after the other. Each request has a minute and is repeated during that time,
// as client-go does.
func (f *fleet) increases(ctx context.Context, what string, next func(context.Context) (uint64, error)) (n int) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	answered := time.Now()
	for last := uint64(0); ; {
		select {
		case <-ctx.Done():
			return n
		case <-tick.C:
		}
		limited, cancel := context.WithTimeout(ctx, 20*time.Second)
		got, err := next(limited)
		cancel()
		switch {
		case err == nil && got <= last:
			f.t.Errorf("%s %d after %d", what, got, last)
		case err == nil:
			last, answered = got, time.Now()
			n++
		case ctx.Err() == nil && time.Since(answered) > time.Minute:
			f.t.Errorf("no %s for a minute: %v", what, err)
			return n
		}
	}
}
