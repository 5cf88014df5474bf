//go:build e2e

// Package changes tests change feeds, with a client that is as strict as TiCDC, package watch, and stale
// reads. Stores and schedulers are real processes, except where a test sets the scheduler's clock.
package changes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// testTimeout limits each wait, and poll is the interval at which a test checks what it waits for.
const testTimeout, poll = 2 * time.Minute, 50 * time.Millisecond

func TestMain(m *testing.M) {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()}) // the client uses a global logger
	m.Run()
}

// within logs a duration. It checks the limit only at full size, where no other test slows the machine.
func within(t *testing.T, limit, took time.Duration, what string) {
	t.Helper()
	t.Logf("%s: %s", what, took.Round(time.Millisecond))
	if size.Full() {
		require.LessOrEqual(t, took, limit, what)
	}
}

// cluster is a cluster with all clients that these tests need.
type cluster struct {
	*process.Cluster // nil for a cluster in this process
	t                *testing.T
	ctx              context.Context
	txn              *txnkv.Client
	pd               *client.Client
	api              *pdapi.Client
}

// start starts a scheduler and three stores. config is a part of the stores' configuration file.
func start(t *testing.T, config ...string) *cluster {
	return startWith(t, process.Setup{Schedulers: 1, Stores: 3}, config...)
}

func startWith(t *testing.T, setup process.Setup, config ...string) *cluster {
	file := filepath.Join(t.TempDir(), "store.toml")
	config = append(config, `raftstore.pd-store-heartbeat-tick-interval = "500ms"`) // its answer has the safe point
	require.NoError(t, os.WriteFile(file, []byte(strings.Join(config, "\n")), 0o600))
	setup.StoreFlags = []string{"--config", file}
	processes := setup.Start(t, process.Binary(t))
	c := connect(t, processes.PD())
	c.Cluster = processes
	return c
}

// connect returns the clients of the cluster with a scheduler's address.
func connect(t *testing.T, scheduler string) *cluster {
	c := &cluster{t: t}
	limit := 6 * time.Minute // below the timeout of go test, which would end the other tests too
	if size.Full() {
		limit = time.Hour
	}
	var cancel context.CancelFunc
	c.ctx, cancel = context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	var err error
	c.txn, err = txnkv.NewClient([]string{scheduler})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.txn.Close()) })
	dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, rpc.Security{}) }
	c.pd, err = client.New(c.ctx, []string{scheduler}, dial, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(c.pd.Close)
	c.api, err = pdapi.New(scheduler)
	require.NoError(t, err)
	return c
}

// run runs a scenario as a subtest.
func (c *cluster) run(name string, scenario func(*cluster, *testing.T)) {
	c.t.Run(name, func(t *testing.T) {
		own := *c
		own.t = t
		scenario(&own, t)
	})
}

// write commits pairs; an empty value deletes the key. how may change the transaction.
func (c *cluster) write(pairs map[string]string, how ...func(*txnkv.KVTxn)) uint64 {
	txn, err := c.txn.Begin()
	require.NoError(c.t, err)
	for _, change := range how {
		change(txn)
	}
	for key, value := range pairs {
		if value == "" {
			err = txn.Delete([]byte(key))
		} else {
			err = txn.Set([]byte(key), []byte(value))
		}
		require.NoError(c.t, err)
	}
	require.NoError(c.t, txn.Commit(c.ctx))
	done := transaction.TxnProbe{KVTxn: txn}.GetCommitter()
	return max(done.GetCommitTS(), done.GetOnePCCommitTS())
}

func onePC(txn *txnkv.KVTxn) { txn.SetEnable1PC(true) }
func async(txn *txnkv.KVTxn) { txn.SetEnableAsyncCommit(true) }

func (c *cluster) now() uint64 {
	ts, err := c.pd.GetTimestamp(c.ctx)
	require.NoError(c.t, err)
	return ts
}

func stored(key string) []byte { return keys.EncodeBytes(nil, []byte(key)) }

// region returns the region with a key, and the address of its leader.
func (c *cluster) region(key string) (r *metapb.Region, addr string) {
	require.Eventually(c.t, func() bool {
		found, leader, err := c.pd.GetRegion(c.ctx, stored(key))
		if err != nil || leader.GetStoreId() == 0 {
			return false
		}
		store, err := c.pd.GetStore(c.ctx, leader.StoreId)
		require.NoError(c.t, err)
		r, addr = found, store.Address
		return true
	}, testTimeout, poll)
	return r, addr
}

// feed registers a feed at the region's present leader, and repeats this until it is accepted.
func (c *cluster) feed(key string, checkpoint uint64) (*feedStream, *feed, *metapb.Region) {
	for {
		r, addr := c.region(key)
		s := openStream(c.t, addr)
		f := s.register(r, 1, checkpoint, nil, nil)
		s.receive(func() bool { return f.initialized || f.ended != nil })
		if f.ended == nil {
			return s, f, r
		}
		require.True(c.t, f.ended.NotLeader != nil || f.ended.EpochNotMatch != nil || f.ended.RegionNotFound != nil, "%v", f.ended)
	}
}

// split makes a region of [from, to).
func (c *cluster) split(from, to string) {
	_, err := c.txn.SplitRegions(c.ctx, [][]byte{[]byte(from), []byte(to)}, false, nil)
	require.NoError(c.t, err)
	require.Eventually(c.t, func() bool {
		r, _ := c.region(from)
		return string(r.StartKey) == string(stored(from)) && string(r.EndKey) == string(stored(to))
	}, testTimeout, poll)
}

// prewrite locks keys for a transaction whose client sends nothing by itself.
// The first key is the primary.
func (c *cluster) prewrite(ttl time.Duration, asyncCommit bool, value string, keys ...string,
) transaction.CommitterProbe {
	txn, err := c.txn.Begin()
	require.NoError(c.t, err)
	for _, key := range keys {
		require.NoError(c.t, txn.Set([]byte(key), []byte(value)))
	}
	committer, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
	require.NoError(c.t, err)
	committer.SetPrimaryKey([]byte(keys[0]))
	committer.SetLockTTL(uint64(ttl.Milliseconds()))
	if asyncCommit {
		committer.SetUseAsyncCommit()
	}
	require.NoError(c.t, committer.PrewriteAllMutations(c.ctx))
	require.Equal(c.t, asyncCommit, committer.IsAsyncCommit())
	committer.CloseTTLManager()
	return committer
}

// heartbeat extends the lock of a transaction's primary key to an hour.
func (c *cluster) heartbeat(txn transaction.CommitterProbe) {
	ttl := uint64(time.Hour.Milliseconds())
	got, err := tikv.StoreProbe{KVStore: c.txn.KVStore}.SendTxnHeartbeat(c.ctx, txn.GetPrimaryKey(), txn.GetStartTS(), ttl)
	require.NoError(c.t, err)
	require.Equal(c.t, ttl, got)
}

// commit commits a transaction after prewrite.
func (c *cluster) commit(txn transaction.CommitterProbe) {
	txn.SetCommitTS(c.now())
	require.NoError(c.t, txn.CommitMutations(c.ctx))
}

// regions returns all regions, once each has a leader.
func (c *cluster) regions() (all []client.Region) {
	require.Eventually(c.t, func() bool {
		var err error
		all, err = c.pd.ScanRegions(c.ctx, nil, nil, 0)
		return err == nil && !slices.ContainsFunc(all, func(r client.Region) bool { return r.Leader == nil })
	}, testTimeout, poll)
	return all
}

// operate requests an operator until the scheduler's regions show its effect. The scheduler rejects an
// operator while the region has another one, or while a store is down.
func (c *cluster) operate(req api.OperatorRequest, done func(all []client.Region) bool) {
	require.Eventually(c.t, func() bool {
		if done(c.regions()) {
			return true
		}
		_, _ = c.api.AddOperator(c.ctx, req)
		return false
	}, testTimeout, poll, "%+v", req)
}

// moveLeader transfers the leadership of a region away from a store.
func (c *cluster) moveLeader(r *metapb.Region, from uint64) {
	at := slices.IndexFunc(r.Peers, func(p *metapb.Peer) bool { return p.StoreId == from })
	to := r.Peers[(at+1)%len(r.Peers)].StoreId
	c.operate(api.OperatorRequest{Name: "transfer-leader", Region: r.Id, To: to}, func(all []client.Region) bool {
		return slices.ContainsFunc(all, func(x client.Region) bool { return x.Meta.Id == r.Id && x.Leader.StoreId != from })
	})
}

// index returns the position of a store in the lists of the cluster.
func (c *cluster) index(storeID uint64) int {
	store, err := c.pd.GetStore(c.ctx, storeID)
	require.NoError(c.t, err)
	return slices.Index(c.Status, store.StatusAddress)
}

// restartStores kills all stores, and starts them again.
func (c *cluster) restartStores() {
	for _, p := range c.Stores {
		p.Kill()
	}
	for _, p := range c.Stores {
		p.Start()
	}
}

// metric returns a value of a store's metrics. name includes the labels.
func (c *cluster) metric(store int, name string) float64 {
	resp, err := http.Get(fmt.Sprintf("http://%s/metrics", c.Status[store]))
	require.NoError(c.t, err)
	body, err := io.ReadAll(resp.Body)
	require.NoError(c.t, errors.Join(err, resp.Body.Close()))
	_, text, _ := strings.Cut(string(body), "\n"+name+" ")
	text, _, _ = strings.Cut(text, "\n")
	n, err := strconv.ParseFloat(text, 64)
	require.NoError(c.t, err, name)
	return n
}
