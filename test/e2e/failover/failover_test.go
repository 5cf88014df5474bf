//go:build e2e

// Package failover kills the leaders of a scheduler group and steps the members' clocks. Members are
// processes. Meanwhile unmodified clients check their answers.
package failover

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	pd "github.com/tikv/pd/client"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

const (
	clients = 8
	// requestTimeout is the timeout of one client request; it is longer than any failover.
	requestTimeout = 2 * time.Minute
	// pace is the interval of each client's requests: short enough to detect a value that decreases, long enough
	// to keep all answers in memory.
	pace     = 5 * time.Millisecond
	idEvery  = 4 // requests
	poll     = 20 * time.Millisecond
	progress = 5 // requests per client between two failovers
	// freezeEvery is the number of kills after which a leader is also frozen.
	freezeEvery = 4
)

// figures are the answers of all clients.
type figures struct {
	mu     sync.Mutex
	stamps map[uint64]bool
	ids    map[uint64]bool
	// lastStamp and lastID are the largest values that any client has received.
	lastStamp, lastID uint64
	wrong             []string
	served            [clients]atomic.Int64
	slowest           time.Duration
	// first is the first client.
	first *tikv.KVStore
}

// record checks an answer against all others and against floor, the largest known value at the time of the
// request.
func (f *figures) record(kind string, seen map[uint64]bool, last *uint64, floor, got uint64, took time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if got <= floor {
		f.wrong = append(f.wrong, fmt.Sprintf("%s %d is not above %d, which was given before it was asked for", kind, got,
			floor))
	}
	if seen[got] {
		f.wrong = append(f.wrong, fmt.Sprintf("%s %d was given twice", kind, got))
	}
	seen[got] = true
	*last = max(*last, got)
	f.slowest = max(f.slowest, took)
}

func (f *figures) floor(last *uint64) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return *last
}

func (f *figures) complain(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wrong = append(f.wrong, fmt.Sprintf(format, args...))
}

func (f *figures) requireNothingWrong(t *testing.T) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	require.Empty(t, f.wrong)
}

// counts returns the number of answers of each client.
func (f *figures) counts() (at [clients]int64) {
	for i := range at {
		at[i] = f.served[i].Load()
	}
	return at
}

// movedOn reports whether every client has received n more answers.
func (f *figures) movedOn(since [clients]int64, n int64) bool {
	for i, at := range f.counts() {
		if at < since[i]+n {
			return false
		}
	}
	return true
}

// ask runs one client. It requests timestamps through client-go, like a transaction, and IDs through the
// client of a store.
func (f *figures) ask(ctx context.Context, i int, kv *tikv.KVStore, stores *client.Client) {
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for n := 1; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		began := time.Now()
		limited, cancel := context.WithTimeout(context.Background(), requestTimeout)
		if n%idEvery == 0 {
			floor := f.floor(&f.lastID)
			id, err := stores.AllocID(limited)
			if err != nil {
				f.complain("client %d: id: %v", i, err)
			} else {
				f.record("id", f.ids, &f.lastID, floor, id, time.Since(began))
			}
		} else {
			floor := f.floor(&f.lastStamp)
			ts, err := timestamp(limited, kv)
			if err != nil {
				f.complain("client %d: timestamp: %v", i, err)
			} else {
				f.record("timestamp", f.stamps, &f.lastStamp, floor, ts, time.Since(began))
			}
		}
		cancel()
		f.served[i].Add(1)
	}
}

func timestamp(ctx context.Context, kv *tikv.KVStore) (uint64, error) {
	return kv.GetTimestampWithRetry(tikv.NewBackoffer(ctx, int(requestTimeout.Milliseconds())), oracle.GlobalTxnScope)
}

// startClients runs the clients until stop.
func startClients(t *testing.T, urls []string) (f *figures, stop func()) {
	// The client uses a global logger.
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	f = &figures{stamps: map[uint64]bool{}, ids: map[uint64]bool{}}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	var closers []func()
	for i := range clients {
		setup, end := context.WithTimeout(context.Background(), requestTimeout)
		pdClient, err := pd.NewClientWithContext(context.Background(), urls, pd.SecurityOption{})
		require.NoError(t, err)
		kv, err := tikv.NewKVStore(fmt.Sprint(i), pdClient, tikv.NewMockSafePointKV(), tikv.NewRPCClient())
		require.NoError(t, err)
		dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, rpc.Security{}) }
		stores, err := client.New(setup, urls, dial, zap.NewNop())
		require.NoError(t, err)
		end()
		if i == 0 {
			f.first = kv
		}
		closers = append(closers, func() { stores.Close(); _ = kv.Close() })
		running.Go(func() { f.ask(ctx, i, kv, stores) })
	}
	return f, func() {
		cancel()
		running.Wait()
		for _, c := range closers {
			c()
		}
	}
}

// P1, P2: timestamps and IDs strictly increase and no client gets an error, with any number of leaders that
// are killed or frozen, while every member's clock steps by up to an hour in either direction.
func TestTimestampsAndIDsIncreaseOverFailovers(t *testing.T) {
	g := startGroup(t)
	require.Eventually(t, g.whole, requestTimeout, poll)
	f, stop := startClients(t, g.urls())
	rnd := rand.New(rand.NewPCG(1, 2))
	gaps := map[string][]time.Duration{}
	fall := func(what string, how func(g *group, f *figures, leader *member) time.Duration) {
		leader := g.ready(f, rnd)
		gap := how(g, f, leader)
		gaps[what] = append(gaps[what], gap)
		t.Logf("%s was %s; all clients went on after %v", leader.Name, what, gap.Round(time.Millisecond))
	}
	for k := range size.Pick(4, 50) {
		if k%2 == 0 {
			fall("killed", (*group).failByKill)
		} else {
			fall("killed and back at once", (*group).failByRestart)
		}
		if k%freezeEvery == 1 {
			fall("frozen", (*group).failByFreeze)
		}
	}
	stop()
	f.requireNothingWrong(t)
	for what, all := range gaps {
		slices.Sort(all)
		t.Logf("%d times %s: all clients went on after %v (least), %v (median), %v (most)",
			len(all), what, all[0], all[len(all)/2], all[len(all)-1])
	}
	t.Logf("%d timestamps and %d ids; the slowest request took %v", len(f.stamps), len(f.ids), f.slowest)
}

// ready waits until the group is complete again and serves clients, steps every clock, and returns the
// leader.
func (g *group) ready(f *figures, rnd *rand.Rand) (leader *member) {
	g.t.Helper()
	at := f.counts()
	require.Eventually(g.t, func() bool { return g.whole() && f.movedOn(at, progress) }, requestTimeout, poll)
	for _, m := range g.members {
		m.stepTo(time.Duration(rnd.Int64N(int64(2*time.Hour))) - time.Hour)
	}
	at = f.counts()
	require.Eventually(g.t, func() bool { return f.movedOn(at, progress) }, requestTimeout, poll)
	f.requireNothingWrong(g.t)
	require.Eventually(g.t, func() bool { leader = g.leader(); return leader != nil }, requestTimeout, poll)
	return leader
}

// wait returns the time until all clients have continued under another leader.
func (g *group) wait(f *figures, not *member) time.Duration {
	g.t.Helper()
	began := time.Now()
	require.Eventually(g.t, func() bool { l := g.leader(); return l != nil && l != not }, requestTimeout, poll)
	at := f.counts()
	require.Eventually(g.t, func() bool { return f.movedOn(at, 1) }, requestTimeout, poll)
	return time.Since(began)
}

func (g *group) failByKill(f *figures, leader *member) time.Duration {
	leader.kill()
	gap := g.wait(f, leader)
	leader.start()
	return gap
}

// failByRestart restarts the leader before the others notice; it may lead again.
func (g *group) failByRestart(f *figures, leader *member) time.Duration {
	leader.kill()
	leader.start()
	return g.wait(f, nil)
}

// failByFreeze resumes a frozen leader after the group has elected another one: it must not serve in its old
// term.
func (g *group) failByFreeze(f *figures, leader *member) time.Duration {
	leader.freeze()
	gap := g.wait(f, leader)
	leader.thaw()
	return gap
}
