//go:build e2e

package txn

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/pd/client/resource_group/controller"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// controlResources makes the clients of this process account for their requests, until the test ends.
func controlResources(t *testing.T, ctx context.Context, client *txnkv.Client) {
	t.Helper()
	groups, err := controller.NewResourceGroupController(ctx, 1, client.GetPDClient(), nil)
	require.NoError(t, err)
	groups.Start(ctx)
	t.Cleanup(func() { require.NoError(t, groups.Stop()) })
	tikv.SetResourceControlInterceptor(groups)
	tikv.EnableResourceControl()
	t.Cleanup(func() {
		tikv.DisableResourceControl()
		tikv.UnsetResourceControlInterceptor()
	})
}

// A client with resource control asks the scheduler for its group and for tokens before its requests.
func TestResourceControl(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	controlResources(t, ctx, client)
	for _, value := range []string{"1", "2"} {
		txn := begin(t, client)
		txn.SetResourceGroupName("default")
		_, err := txn.Get(ctx, []byte("a"))
		require.Equal(t, value == "1", err != nil, "%v", err)
		require.NoError(t, txn.Set([]byte("a"), []byte(value)))
		require.NoError(t, txn.Commit(ctx))
	}
}

// tokenRequests returns how often the clients of this process have asked for tokens.
func tokenRequests(t *testing.T) (n float64) {
	t.Helper()
	families, err := prometheus.DefaultGatherer.Gather()
	require.NoError(t, err)
	for _, f := range families {
		if f.GetName() == "resource_manager_client_token_request_resource_group" {
			for _, m := range f.GetMetric() {
				n += m.GetCounter().GetValue()
			}
		}
	}
	return n
}

// getsInARound is the number of gets that groupsWithoutTheScheduler sends at a time.
const getsInARound = 100

// printCost prints the median duration of a get with and without resource control, which alternate.
func printCost(round func()) {
	var with, without []time.Duration
	measure := func(control func(), into *[]time.Duration) {
		control()
		began := time.Now()
		round()
		*into = append(*into, time.Since(began)/getsInARound)
	}
	const rounds = 101
	for range rounds {
		measure(tikv.DisableResourceControl, &without)
		measure(tikv.EnableResourceControl, &with)
	}
	slices.Sort(with)
	slices.Sort(without)
	fmt.Printf("a get takes %s with resource control, and %s without\n", with[rounds/2], without[rounds/2])
}

// The scheduler does not answer. A client with resource control continues to read, also after it has asked
// for tokens without an answer.
func groupsWithoutTheScheduler(t *testing.T, c *process.Cluster) {
	frozen := size.Pick(0, time.Minute) // the minimum time without an answer
	client, _ := connect(t, c)
	ctx, cancel := context.WithTimeout(context.Background(), patience+frozen)
	t.Cleanup(cancel)
	controlResources(t, ctx, client)
	write(t, client, map[string]string{"group/a": "1"})
	ts, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	read := func() {
		for range getsInARound {
			s := client.GetSnapshot(ts)
			s.SetResourceGroupName("default")
			got, err := s.Get(ctx, []byte("group/a"))
			require.NoError(t, err)
			require.Equal(t, "1", string(got.Value))
		}
	}
	if read(); frozen > 0 {
		printCost(read)
	}
	c.Scheduler.Suspend()
	defer c.Scheduler.Resume()
	for asked, began := tokenRequests(t), time.Now(); tokenRequests(t) == asked || time.Since(began) < frozen; {
		read()
	}
	read()
}
