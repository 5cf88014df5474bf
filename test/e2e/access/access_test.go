//go:build e2e

// Package access tests grants with real processes, certificates and clients.
package access

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

const testTimeout = time.Minute

// cluster has the certificates "member" for its processes, "root" for its administrator, and "shop" for the
// clients of the test.
type cluster struct {
	*process.Cluster
	t          *testing.T
	bin        string
	shop, root rpc.Files
	// issue returns another certificate.
	issue     func(name string) rpc.Files
	authority *authority.Authority
}

// quickHeartbeats returns the flags of stores that learn of changed grants soon.
func quickHeartbeats(t *testing.T) []string {
	file := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(file, []byte("[raftstore]\npd-store-heartbeat-tick-interval = \"200ms\"\n"), 0o600))
	return []string{"--config", file}
}

func start(t *testing.T, setup process.Setup) *cluster {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()}) // the client's logger is global
	a, err := authority.Open(filepath.Join(t.TempDir(), "authority"))
	require.NoError(t, err)
	issue := func(name string) rpc.Files {
		files, err := a.Issue(name, "127.0.0.1")
		require.NoError(t, err)
		return files
	}
	c := &cluster{t: t, bin: process.Binary(t), shop: issue("shop"), issue: issue, authority: a}
	c.root = issue("root")
	setup.Members, setup.Client = issue("member"), c.root
	c.Cluster = setup.Start(t, c.bin)
	t.Cleanup(config.UpdateGlobal(func(g *config.Config) { g.Security = c.security() }))
	return c
}

func (c *cluster) security() config.Security {
	return config.NewSecurity(c.shop.CA, c.shop.Cert, c.shop.Key, nil)
}

// asShop runs a command of `shoal ctl` with the certificate of the clients.
func (c *cluster) asShop(args ...string) (string, error) {
	args = append([]string{"ctl", "--pd", c.PD(), "--cacert", c.shop.CA, "--cert", c.shop.Cert, "--key", c.shop.Key}, args...)
	out, err := exec.Command(c.bin, args...).CombinedOutput()
	return string(out), err
}

func (c *cluster) raw(name string) (*rawkv.Client, error) {
	return rawkv.NewClientWithOpts(c.t.Context(), strings.Split(c.PD(), ","), rawkv.WithSecurity(c.security()),
		rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace(name))
}

func (c *cluster) txn(name string) (*txnkv.Client, error) {
	return txnkv.NewClient(strings.Split(c.PD(), ","), txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(name))
}

func set(ctx context.Context, client *txnkv.Client, key string) error {
	txn, err := client.Begin()
	if err != nil {
		return err
	}
	if err := txn.Set([]byte(key), []byte("v")); err != nil {
		return err
	}
	return txn.Commit(ctx)
}

// The owner of the certificate "shop" may use its own keyspace, and nothing else.
func TestGrants(t *testing.T) {
	c := start(t, process.Setup{Schedulers: 1, Stores: 2, StoreFlags: quickHeartbeats(t)})
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	for _, command := range []string{
		"keyspace create shop", "keyspace create bank", "access grant root admin", "access grant shop write --keyspace shop",
		"access audit",
	} {
		c.Run(append([]string{"ctl"}, strings.Fields(command)...)...)
	}
	own, err := c.raw("shop")
	require.NoError(t, err)
	defer own.Close()
	ownTxn, err := c.txn("shop")
	require.NoError(t, err)
	defer ownTxn.Close()
	bank, err := c.raw("bank")
	require.NoError(t, err, "an audit refuses nothing")
	defer bank.Close()
	bankTxn, err := c.txn("bank")
	require.NoError(t, err)
	defer bankTxn.Close()
	require.NoError(t, bank.Put(ctx, []byte("a"), []byte("money")))
	require.NoError(t, set(ctx, bankTxn, "a"))
	require.Eventually(t, func() bool {
		err := bank.Put(ctx, []byte("a"), []byte("money")) // the store may not have known the mode at the first put
		return err == nil && strings.Contains(c.Run("ctl", "access", "list"), "write keyspace 'bank'")
	}, testTimeout, time.Second, "the audit shows what would be refused")

	out, err := c.asShop("access", "enforce")
	require.Error(t, err, out)
	require.Contains(t, out, "'shop' has no grant for admin")
	refusal, err := c.Command("ctl", "access", "enforce").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(refusal), "'shop' would be locked out")
	c.Run("ctl", "access", "enforce", "--force")
	const denied = "permission denied: certificate 'shop' may not "
	require.Eventually(t, func() bool {
		_, err := bank.Get(ctx, []byte("a"))
		return err != nil && strings.Contains(err.Error(), denied+"read this keyspace")
	}, testTimeout, 100*time.Millisecond, "stores enforce the grants after their next heartbeats")

	c.testOwn(ctx, own, ownTxn)
	c.testScatter(ctx, ownTxn)
	c.testForeign(ctx, bank, bankTxn)
	c.testRequests(ctx)
	c.testScheduler(ctx)
	c.testPackageShoal(ctx)

	c.Stores[0].Kill()
	c.Stores[0].Start()
	c.WaitSettled()
	c.testOwn(ctx, own, ownTxn)
	c.testForeign(ctx, bank, bankTxn)

	c.Run("ctl", "access", "revoke", "shop")
	require.Eventually(t, func() bool {
		err := own.Put(ctx, []byte("a"), []byte("v"))
		return err != nil && strings.Contains(err.Error(), denied+"write this keyspace")
	}, testTimeout, 100*time.Millisecond, "revoked grants end, also on open streams")
}

func (c *cluster) testOwn(ctx context.Context, raw *rawkv.Client, txn *txnkv.Client) {
	require.NoError(c.t, raw.Put(ctx, []byte("a"), []byte("v")))
	found, _, err := raw.Scan(ctx, nil, nil, 10)
	require.NoError(c.t, err)
	require.Len(c.t, found, 1)
	require.NoError(c.t, set(ctx, txn, "a"))
	out, err := c.asShop("kv", "get", "a", "--keyspace", "shop", "--txn")
	require.NoError(c.t, err, out)
}

// testPackageShoal requires that package shoal connects with TLS, and names a missing grant.
func (c *cluster) testPackageShoal(ctx context.Context) {
	use := func(keyspace string) error {
		options := shoal.Options{Keyspace: keyspace}
		options.TLS.CA, options.TLS.Cert, options.TLS.Key = c.shop.CA, c.shop.Cert, c.shop.Key
		db, err := shoal.Open(ctx, c.Endpoints(), options)
		if err != nil {
			return err
		}
		defer func() { require.NoError(c.t, db.Close()) }()
		return db.Update(ctx, func(tx *shoal.Tx) error {
			for range tx.Scan(shoal.Range{}) { // the commit returns its errors
			}
			return tx.Put([]byte("a"), []byte("v"))
		})
	}
	require.NoError(c.t, use("shop"))
	err := use("bank")
	require.ErrorIs(c.t, err, shoal.ErrDenied)
	require.ErrorContains(c.t, err, "certificate 'shop' may not ")
}

// testScatter requires that a writer may split and scatter its own regions, and no others.
func (c *cluster) testScatter(ctx context.Context, txn *txnkv.Client) {
	parts, err := txn.SplitRegions(ctx, [][]byte{[]byte("m")}, true, nil)
	require.NoError(c.t, err, "a writer may split its regions, and scatter them")
	require.Len(c.t, parts, 1)
	require.Eventually(c.t, func() bool {
		first, err := txn.GetPDClient().GetRegionByID(ctx, parts[0])
		return err == nil && first != nil && first.Meta != nil && string(first.Meta.EndKey) == "m"
	}, 30*time.Second, 100*time.Millisecond, "the scheduler shows the new region to its owner")
	var foreign struct{ ID uint64 }
	shown := c.Run("ctl", "region", "--at", "a", "--keyspace", "bank", "--txn=false", "-o", "json")
	require.NoError(c.t, json.Unmarshal([]byte(shown), &foreign))
	_, err = txn.GetPDClient().ScatterRegions(ctx, []uint64{foreign.ID})
	require.ErrorContains(c.t, err, "certificate 'shop' may not write this keyspace")
}

// testForeign requires that each request for another keyspace fails at once, with the reason.
func (c *cluster) testForeign(ctx context.Context, raw *rawkv.Client, txn *txnkv.Client) {
	c.t.Helper()
	key := []byte("a")
	for name, call := range map[string]func() error{
		"get":          func() error { _, err := raw.Get(ctx, key); return err },
		"put":          func() error { return raw.Put(ctx, key, key) },
		"scan":         func() error { _, _, err := raw.Scan(ctx, nil, nil, 10); return err },
		"batch get":    func() error { _, err := raw.BatchGet(ctx, [][]byte{key}); return err },
		"delete range": func() error { return raw.DeleteRange(ctx, nil, nil) },
		"txn get": func() error {
			t, err := txn.Begin()
			if err == nil {
				_, err = t.Get(ctx, key)
			}
			return err
		},
		"txn commit": func() error { return set(ctx, txn, "a") },
	} {
		began := time.Now()
		require.ErrorContains(c.t, call(), "permission denied: certificate 'shop' may not ", name)
		require.Less(c.t, time.Since(began), 5*time.Second, "%s: the client does not repeat it", name)
	}
}

// testRequests sends requests that no client library would send, to the leader and through the other store.
func (c *cluster) testRequests(ctx context.Context) {
	security, err := rpc.NewSecurity(c.shop, zap.NewNop())
	require.NoError(c.t, err)
	pd, err := rpc.Dial(strings.Split(c.PD(), ",")[0], security)
	require.NoError(c.t, err)
	defer pd.Close()
	members, err := pdpb.NewPDClient(pd).GetMembers(ctx, &pdpb.GetMembersRequest{})
	require.NoError(c.t, err)
	found, err := pdpb.NewPDClient(pd).GetRegion(ctx, &pdpb.GetRegionRequest{
		Header:    &pdpb.RequestHeader{ClusterId: members.Header.ClusterId},
		RegionKey: memcomparable.Encode(nil, keyspace.Prefix(keyspace.Txn, 2)),
	})
	require.NoError(c.t, err)
	region := &kvrpcpb.Context{RegionId: found.Region.Id, RegionEpoch: found.Region.RegionEpoch, Peer: found.Leader}
	leader := int(found.Leader.StoreId)
	store, err := pdpb.NewPDClient(pd).GetStore(ctx, &pdpb.GetStoreRequest{
		Header: &pdpb.RequestHeader{ClusterId: members.Header.ClusterId}, StoreId: uint64(leader),
	})
	require.NoError(c.t, err)
	at := store.Store.Address
	for _, through := range c.Addrs {
		conn, err := rpc.Dial(through, security)
		require.NoError(c.t, err)
		ctx := ctx
		if through != at {
			ctx = metadata.AppendToOutgoingContext(ctx, "tikv-forwarded-host", at)
		}
		resolved, err := tikvpb.NewTikvClient(conn).KvResolveLock(ctx, &kvrpcpb.ResolveLockRequest{
			Context: region, StartVersion: 1,
		})
		require.NoError(c.t, err)
		require.Contains(c.t, resolved.String(), "permission denied: certificate 'shop' may not read keys that begin with r or x", through)
		raft, err := tikvpb.NewTikvClient(conn).BatchRaft(ctx)
		require.NoError(c.t, err)
		require.ErrorContains(c.t, raft.RecvMsg(new(tikvpb.BatchRaftMessage)), "belongs to none")
		require.NoError(c.t, conn.Close())
	}
}

// testScheduler requires that a client can change nothing there, and open only its keyspace.
func (c *cluster) testScheduler(ctx context.Context) {
	_, err := c.raw("bank")
	require.ErrorContains(c.t, err, "certificate 'shop' may not open keyspace 'bank'")
	_, err = c.raw("none")
	require.ErrorContains(c.t, err, "certificate 'shop' may not open keyspace 'none'")
	for _, command := range []string{"config set max-replicas 3", "access grant shop admin"} {
		out, err := c.asShop(strings.Fields(command)...)
		require.Error(c.t, err, out)
		require.Contains(c.t, out, "permission denied: certificate 'shop' may not send ", command)
	}
	out, err := c.asShop("top", "--interval", "100ms")
	require.Error(c.t, err, out)
	require.Contains(c.t, out, "permission denied: certificate 'shop' may not send GET /usage")
	c.Run("ctl", "top", "--interval", "100ms") // fails the test if the administrator is refused
	security, err := rpc.NewSecurity(c.shop, zap.NewNop())
	require.NoError(c.t, err)
	etcd, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + strings.Split(c.PD(), ",")[0]}, TLS: security.ClientConfig(), Logger: zap.NewNop(),
	})
	require.NoError(c.t, err)
	defer etcd.Close()
	_, err = etcd.Put(ctx, "a", "b")
	require.ErrorContains(c.t, err, "permission denied: certificate 'shop' may not call /etcdserverpb.KV/Put")
	_, err = etcd.Get(ctx, "/tidb/store/gcworker/saved_safe_point")
	require.NoError(c.t, err)
}
