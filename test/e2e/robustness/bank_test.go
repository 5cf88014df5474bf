//go:build e2e

package robustness

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/cli/bench"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// T5, T10, T11: money is transferred between accounts while stores are killed, while regions split, merge and
// move, and while bulk loads arrive in them. Every snapshot has the same total, and the only errors that
// clients see are commits with an unknown outcome.
func TestBank(t *testing.T) { bank(t, "", 0, 1, 2, 3) }

// T25: the same holds if leaders lose pessimistic locks.
func TestBankWithLocksInMemory(t *testing.T) {
	size.OnlyFull(t)
	bank(t, "[pessimistic-txn]\nin-memory = true\n", 1, 3)
}

// bank runs the transfers with more configuration for the stores, in some of four ways to lock and to commit.
func bank(t *testing.T, config string, ways ...int) {
	file := smallPieces(t, 96<<10)
	small, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, append(small, config...), 0o600))
	f := startFleet(t, 1, file)
	f.join(4)
	f.quick()
	f.within(placementLimit(), "every region has three replicas", f.amiss)
	client, err := txnkv.NewClient(f.Endpoints())
	require.NoError(t, err)
	defer client.Close()

	ctx, stop := context.WithCancel(t.Context())
	var others sync.WaitGroup
	others.Go(func() { f.killInTurn(ctx, time.Duration(size.Pick(5, 20))*time.Second) })
	changes := &changes{fleet: f, client: client}
	others.Go(func() { changes.run(ctx) })
	var loaded []string
	others.Go(func() { loaded = f.loadBesideAccounts(ctx) })

	for _, way := range ways {
		o := bench.Txn{
			Options: bench.Options{
				PD: f.PD(), Clients: 16, Seed: uint64(way), Prefix: accounts,
				Duration: time.Duration(size.Pick(4, 150)) * time.Second,
			},
			Workload: bench.Bank, ValueSize: 300, Keys: 64, Check: true,
			TxnMode: bench.TxnMode{Pessimistic: way%2 == 1, Fair: way == 3, AsyncCommit: way/2 == 1, OnePC: way/2 == 1},
		}
		r, err := bench.RunTxn(t.Context(), o)
		require.NoError(t, err)
		if r.Check.Err() != nil {
			f.logVersions(o.Keys)
		}
		require.NoError(t, r.Check.Err(), "%+v, %d snapshots:\n%s", o.TxnMode, r.Check.Snapshots,
			strings.Join(r.Check.Listed, "\n"))
		for kind := range r.Total.ErrorsByKind {
			require.Equal(t, "undetermined", kind, r.FirstError)
		}
		t.Logf("pessimistic %v, async commit and one phase %v: %d transactions, the longest took %v; aborts %v, errors %v; "+
			"%d snapshots", o.Pessimistic, o.AsyncCommit, r.Total.Operations, time.Duration(r.Total.Max)*time.Microsecond,
			r.Aborts, r.Total.ErrorsByKind, r.Check.Snapshots)
		require.Positive(t, r.Total.Operations)
	}
	stop()
	others.Wait()
	t.Logf("%d splits, %d merges, %d moved replicas, %d bulk loads", changes.splits, changes.merges, changes.moves,
		len(loaded))
	require.Positive(t, min(changes.splits, changes.merges, changes.moves, len(loaded)))
	txn, err := client.Begin()
	require.NoError(t, err)
	for _, key := range loaded {
		_, err := txn.Get(t.Context(), []byte(key))
		require.NoError(t, err, key)
	}
}

// loadBesideAccounts ingests keys just before and after the accounts, which share their regions. It returns
// the keys of the loads that have succeeded. A load fails while one of its stores is down.
func (f *fleet) loadBesideAccounts(ctx context.Context) (loaded []string) {
	for n := 0; after(ctx, 500*time.Millisecond); n++ {
		key := fmt.Sprint([]string{"bank-", "bank0"}[n%2], n)
		load := f.Command("ctl", "kv", "import", "-", "--format", "csv", "--ingest", "--txn", "--timeout", "2s")
		if load.Stdin = strings.NewReader("key,value\n" + key + ",loaded\n"); load.Run() == nil {
			loaded = append(loaded, key)
		}
	}
	return loaded
}

// logVersions logs the lock and the newest records of each account. A wrong total may not come again, and the
// test deletes its data.
func (f *fleet) logVersions(accountCount int) {
	for n := range accountCount {
		key := fmt.Sprintf("%s%019d", accounts, n)
		out, err := f.Command("ctl", "mvcc", key, "--limit", "8", "--show-as", "hex").CombinedOutput()
		f.t.Logf("%s (%v):\n%s", key, err, out)
	}
}

// accounts is the prefix of the accounts' keys.
const accounts = "bank/"

// killInTurn kills one store after the other, and starts it again a little later. The next kill waits until
// this store serves: without two stores, some regions would have no majority.
func (f *fleet) killInTurn(ctx context.Context, every time.Duration) {
	for n := 0; after(ctx, every*3/4); n++ {
		s := f.stores[n%len(f.stores)]
		s.Kill()
		after(ctx, every/4)
		s.Start()
		for !bytes.Contains(f.metrics(n%len(f.stores)), []byte("tikv_raftstore_region_count")) {
			if !after(ctx, 50*time.Millisecond) {
				return
			}
		}
	}
}

// after waits, and reports whether ctx has not ended.
func after(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// changes continuously changes the regions of the accounts, and counts the successful changes.
type changes struct {
	*fleet
	client                *txnkv.Client
	splits, merges, moves int
	last                  map[uint64]process.Region
}

func (c *changes) run(ctx context.Context) {
	r := rand.New(rand.NewPCG(1, 2))
	for after(ctx, 200*time.Millisecond) {
		regions := c.look()
		if len(regions) == 0 {
			continue
		}
		i := r.IntN(len(regions))
		region, to := regions[i], c.stores[r.IntN(len(c.stores))].id
		// The scheduler rejects a request that does not fit the present state. Another change follows soon.
		switch r.IntN(4) {
		case 0:
			splitting, cancel := context.WithTimeout(ctx, 2*time.Second)
			_, _ = c.client.SplitRegions(splitting, [][]byte{fmt.Appendf(nil, "%s%019d", accounts, r.IntN(64))}, false, nil)
			cancel()
		case 1:
			if i > 0 {
				c.operator(api.OperatorRequest{Name: "merge-region", Source: region.ID, Target: regions[i-1].ID})
			}
		case 2:
			c.operator(api.OperatorRequest{Name: "transfer-leader", Region: region.ID, To: to})
		case 3:
			from := region.Peers[r.IntN(len(region.Peers))].Store
			c.operator(api.OperatorRequest{Name: "transfer-peer", Region: region.ID, From: from, To: to})
		}
	}
}

func (c *changes) operator(what api.OperatorRequest) { c.ask(http.MethodPost, "/operators", what, nil) }

// look returns the regions in the order of their keys, and counts their changes.
func (c *changes) look() []process.Region {
	regions := c.Regions()
	if len(regions) == 0 {
		return nil
	}
	slices.SortFunc(regions, func(a, b process.Region) int { return strings.Compare(a.Start, b.Start) })
	now := make(map[uint64]process.Region, len(regions))
	for _, region := range regions {
		before, known := c.last[region.ID]
		for _, p := range region.Peers {
			if known && !slices.ContainsFunc(before.Peers, func(old process.Peer) bool { return old.Store == p.Store }) {
				c.moves++
			}
		}
		if c.last != nil && !known {
			c.splits++
		}
		now[region.ID] = region
	}
	for id := range c.last {
		if _, there := now[id]; !there {
			c.merges++
		}
	}
	c.last = now
	return regions
}
