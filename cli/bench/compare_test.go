package bench

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
)

func compared() Compare {
	return Compare{
		Workload: RawKeys, Peers: []string{"shoal", "etcd"}, Clients: []int{1, 3}, Turns: 2, Rounds: 2,
		Duration: 20 * time.Millisecond, ValueSize: 32, Keys: 50, Regions: 1, Seed: 1,
	}
}

// memory is a cluster in memory.
type memory struct {
	mu     sync.Mutex
	data   map[string][]byte
	fail   error
	closed bool
}

func (m *memory) write(_ context.Context, keys, values [][]byte) error {
	time.Sleep(time.Millisecond) // synctest's clock
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, key := range keys {
		m.data[string(key)] = bytes.Clone(values[i])
	}
	return nil
}

func (m *memory) read(_ context.Context, key []byte) ([]byte, error) {
	time.Sleep(time.Millisecond)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.data[string(key)], m.fail
}

func (m *memory) scan(ctx context.Context, start, _ []byte, _ int) (keys, values [][]byte, err error) {
	value, err := m.read(ctx, start)
	if value == nil {
		return nil, nil, err
	}
	return [][]byte{start}, [][]byte{value}, err
}

func (m *memory) servers() *servers { return &servers{} }
func (m *memory) close()            { m.closed = true }

// inMemory returns a comparison of stores in memory. It calls begun whenever the cluster of a store starts.
func inMemory(t *testing.T, o Compare, begun func(name string, m *memory)) *comparison {
	c := &comparison{Compare: o, dir: t.TempDir(), began: time.Now(), limits: map[int]Limit{}}
	for _, name := range o.Peers {
		c.peers = append(c.peers, &peer{name, func(_ context.Context, dir string) (peerCluster, error) {
			require.NoError(t, os.WriteFile(filepath.Join(dir, "data"), []byte("12345"), 0o600))
			m := &memory{data: map[string][]byte{}}
			begun(name, m)
			return m, nil
		}})
	}
	return c
}

// Each store gets a cluster for each number of clients in each turn, and every second turn has the reverse
// order.
func TestStoresTakeTurns(t *testing.T) { synctest.Test(t, testTurns) }

func testTurns(t *testing.T) {
	var order []string
	var clusters []*memory
	c := inMemory(t, compared(), func(name string, m *memory) {
		order, clusters = append(order, name), append(clusters, m)
	})
	require.NoError(t, c.run(t.Context()))
	require.Equal(t, []string{"shoal", "etcd", "shoal", "etcd", "etcd", "shoal", "etcd", "shoal"}, order)
	for _, m := range clusters {
		require.True(t, m.closed)
		require.Len(t, m.data, 50)
	}
	left, err := os.ReadDir(c.dir)
	require.NoError(t, err)
	require.Empty(t, left, "the clusters' directories are removed")

	r := c.result()
	require.Len(t, r.Rows, 8)
	for i, row := range r.Rows {
		require.Equal(t, []string{"put", "get"}[i/4], row.Operation)
		require.Equal(t, []int{1, 3}[i/2%2], row.Clients)
		require.Equal(t, []string{"shoal", "etcd"}[i%2], row.Peer)
		require.Len(t, row.Samples, 4)
		require.EqualValues(t, 5, row.Disk)
		require.Zero(t, row.Errors)
	}
}

func TestRegionsHoldAsManyKeys(t *testing.T) {
	o := compared()
	o.Regions, o.Keys = 3, 10
	require.Equal(t, [][]byte{comparedKey(3), comparedKey(6)}, o.boundaries())
	o.Workload = TwoKeys
	require.Equal(t, keys.EncodeBytes(nil, comparedKey(3)), o.boundaries()[0], "as stores keep it")
}

func TestTransactionsWriteTwoDifferentKeys(t *testing.T) {
	o := compared()
	o.Workload, o.Keys = TwoKeys, 2
	c := &comparison{Compare: o}
	client := (&comparedLoad{comparison: c, operation: opTxn}).client(0).(*comparedClient)
	for n := range uint64(100) {
		client.draw(n)
		require.NotEqual(t, client.keys[0], client.keys[1])
	}
}

func TestAStoreThatFailsIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := inMemory(t, compared(), func(name string, m *memory) {
			if name == "etcd" {
				m.fail = errors.New("no disk")
			}
		})
		require.ErrorContains(t, c.run(t.Context()), "etcd: no get succeeded in 20ms: no disk")
	})
}

func TestFiguresOfAComparison(t *testing.T) {
	o := compared()
	o.Clients, o.Rounds = []int{64}, 3
	c := inMemory(t, o, nil)
	c.limits[64] = Limit{PerSecond: 1000}
	for turn := range 2 {
		for round := range 3 {
			for _, p := range c.peers {
				rate := float64(100*(3-round) + turn) // 300, 200, 100, 301, 201, 101
				if p.name == "etcd" {
					rate = 50
				}
				total := Figures{PerSecond: rate, P50: 1000, P99: 2000, Max: int64(3000 + round), Errors: 1}
				r := &Result{Clients: 64, Total: total}
				r.Cost = Cost{Servers: 12, Client: 7, Memory: int64(100+round) << 20}
				c.samples = append(c.samples, &sample{p.name, opPut, turn, round, int64(9-round) << 20, r})
			}
		}
	}
	r := c.result()
	require.Equal(t, []Compared{
		{
			Operation: "put", Clients: 64, Peer: "shoal", PerSecond: 200.5, Least: 100, Most: 301, Ratio: 1,
			Decay: 100.5 / 300.5,
			P50:   1000, P99: 2000, Max: 3002, Servers: 12, Client: 7, Memory: 102 << 20, Errors: 6, Calls: 1000,
			Disk: 9 << 20, Samples: []float64{300, 200, 100, 301, 201, 101},
		},
		{
			Operation: "put", Clients: 64, Peer: "etcd", PerSecond: 50, Least: 50, Most: 50, Ratio: 4.01, Decay: 1,
			P50: 1000, P99: 2000, Max: 3002, Servers: 12, Client: 7, Memory: 102 << 20, Errors: 6, Calls: 1000,
			Disk: 9 << 20, Samples: []float64{50, 50, 50, 50, 50, 50},
		},
	}, r.Rows)
	var out bytes.Buffer
	require.NoError(t, r.print(&out))
	require.Contains(t, out.String(), `
put  clients                ops/s    least     most  ratio  decay   p50 ms   p99 ms   max ms   CPU µs  client     MiB   gRPC errors disk MiB
          64  shoal           200      100      301   1.00   0.33     1.00     2.00     3.00     12.0     7.0     102    20%      6        9
          64  etcd             50       50       50   4.01   1.00     1.00     2.00     3.00     12.0     7.0     102     5%      6        9
`)
}

func TestBadComparisonsAreRefusedAtOnce(t *testing.T) {
	for want, args := range map[string][]string{
		`--clients is "1,x"; it must be numbers separated by commas`:         {"--clients", "1,x"},
		"--clients has 20000; each number must be between 1 and 10000":       {"--clients", "1,20000"},
		"--turns is 0; it must be between 1 and 1000":                        {"--turns", "0"},
		"--rounds is -1; it must be between 1 and 1000":                      {"--rounds", "-1"},
		"--duration is 0s; it must be more than nothing":                     {"--duration", "0"},
		"--warmup is -1s; it must not be negative":                           {"--warmup", "-1s"},
		"--value-size is 8; it must be between 16 and 1048576":               {"--value-size", "8"},
		"--keys is 1; it must be between 2 and 100000000":                    {"--keys", "1"},
		"--regions is 51; it must be between 1 and 50":                       {"--keys", "50", "--regions", "51"},
		`--workload is "write"; it must be raw, txn, old, ycsb, bank or rmw`: {"--workload", "write"},
		"--one-pc need --workload bank or rmw":                               {"--pessimistic"},
		"--workload bank needs --peers shoal":                                {"--workload", "bank", "--peers", "shoal,etcd"},
		"--fair needs --pessimistic":                                         {"--workload", "rmw", "--fair"},
		`--peers has "redis"; each must be shoal, own, encrypted, etcd or`:   {"--peers", "redis"},
		`--peers has "x="; each must be shoal, own, encrypted, etcd or`:      {"--peers", "x="},
		`--peers has two stores with the name "etcd"`:                        {"--peers", "etcd,etcd"},
		"--dir: stat /nowhere: no such file or directory":                    {"--dir", "/nowhere"},
		"--kv.config: ": {"--kv.config", "/nowhere"},
		"--baseline: stat /nowhere: no such file or directory":                {"--baseline", "/nowhere"},
		`--peers: exec: "/nowhere": stat /nowhere: no such file or directory`: {"--peers", "mine=/nowhere --fast"},
	} {
		cmd := compareCommand()
		cmd.SetArgs(append([]string{"--clients", "1", "-q"}, args...))
		cmd.SilenceUsage, cmd.SilenceErrors = true, true
		require.ErrorContains(t, cmd.Execute(), want)
	}
}

func TestLimitsOfThisMachine(t *testing.T) {
	dir := t.TempDir()
	o := Limits{
		Files: []int{1, 2}, Clients: []int{1, 5}, ValueSize: 10, Duration: 20 * time.Millisecond, Dir: dir,
	}
	r, err := RunLimits(t.Context(), o)
	idle := func(l Limit) bool { return l.PerSecond == 0 } // a busy machine did nothing in this time
	for ; err == nil && slices.ContainsFunc(r.Limits, idle); r, err = RunLimits(t.Context(), o) {
		o.Duration *= 4
		require.Less(t, o.Duration, time.Hour)
	}
	require.NoError(t, err)
	var measured []string
	for _, l := range r.Limits {
		measured = append(measured, fmt.Sprint(l.What, " ", l.Parallel))
	}
	require.Equal(t, []string{
		"sync 1", "sync 2", "gRPC call 1", "gRPC call 5", "gRPC stream 1", "gRPC stream 5",
	}, measured)
	left, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(t, err)
	require.Empty(t, left)

	for want, o := range map[string]Limits{
		"--files has 0; each number must be between 1 and 1000":               {Files: []int{0}},
		"--clients has 10001; each number must be between 1 and 10000":        {Clients: []int{10_001}},
		"--value-size is -1; it must be between 0 and 1048576":                {ValueSize: -1},
		"--duration is 11m0s; it must be more than nothing and at most 10m0s": {Duration: 11 * time.Minute},
	} {
		_, err := RunLimits(t.Context(), o)
		require.EqualError(t, err, want)
	}
}

// The operations fail unless they find what the load should have left: deleted keys, and living ones.
func TestComparisonsWithScans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, workload := range []Workload{OldData, CoreYCSB} {
			o := compared()
			o.Workload, o.Turns, o.Rounds, o.Clients = workload, 1, 1, []int{2}
			require.NoError(t, o.validate())
			c := inMemory(t, o, func(string, *memory) {})
			require.NoError(t, c.run(t.Context()))
			require.Len(t, c.samples, 2*len(o.operations()))
			for _, s := range c.samples {
				require.Zero(t, s.Total.Errors, "%s: %s", s.operation, s.FirstError)
			}
		}
	})
}
