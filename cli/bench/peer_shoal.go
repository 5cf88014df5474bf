package bench

import (
	"bytes"
	"context"
	"io"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/pingcap/errors"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/cli/playground"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// shoalPeer is Shoal in a playground with one scheduler. binary is another build; empty means this program.
func (o *Compare) shoalPeer(name, binary string) *peer {
	return &peer{name, func(ctx context.Context, dir string) (peerCluster, error) {
		cluster := &shoalCluster{stop: make(chan os.Signal, 2), ended: make(chan struct{})}
		pd, err := cluster.run(ctx, playground.Options{
			Stores: 3, Schedulers: 1, Host: "127.0.0.1", DataDir: dir, Binary: binary, StoreConfig: o.StoreConfig,
			ReadyWithin: int(readyBy.Seconds()), Encrypt: name == peerEncrypted,
		})
		if err != nil {
			return nil, err
		}
		if err = o.divide(ctx, pd); err == nil {
			cluster.at, err = findServers(ctx, pd, rpc.Files{})
		}
		if err == nil {
			var client peerCluster
			if client, err = o.openShoal(ctx, name, pd, cluster); err == nil {
				return client, nil
			}
		}
		cluster.close()
		return nil, err
	}}
}

// splitAtOnce is the number of regions that one request creates; the scheduler answers it within seconds.
// divideBy limits the time for all requests.
const (
	splitAtOnce = 50
	divideBy    = 5 * time.Minute
)

// boundaries returns the start keys of all regions except the first. All regions have about the same number
// of keys.
func (o *Compare) boundaries() (all [][]byte) {
	for n := 1; n < o.Regions; n++ {
		boundary := comparedKey(n * o.Keys / o.Regions)
		if o.countsAmounts() {
			boundary = o.txn(Options{}).key(uint64(n * o.Keys / o.Regions))
		}
		if !o.raw() {
			boundary = keys.EncodeBytes(nil, boundary)
		}
		all = append(all, boundary)
	}
	return all
}

// divide splits the key space into the number of regions in the options, and lets their leaders spread.
func (o *Compare) divide(ctx context.Context, pd string) error {
	scheduler, err := pdapi.New(pd)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, divideBy)
	defer cancel()
	for some := range slices.Chunk(o.boundaries(), splitAtOnce) {
		for there := 0; there < len(some); {
			regions, err := scheduler.SplitRegions(ctx, some)
			if err != nil {
				return errors.Annotatef(err, "cannot split the keys into %d regions", o.Regions)
			}
			there = len(regions)
		}
	}
	return errors.Annotate(awaitEvenLeaders(ctx, scheduler, o.Regions), "the leaders did not spread over the stores")
}

// fewRegions is the number of regions below which the scheduler may keep their leaders on one store.
const fewRegions = 50

// awaitEvenLeaders waits until each store leads nine tenths of its share of many regions. All new regions
// begin with the same leader, so an earlier measurement would show the transfers instead of the load.
func awaitEvenLeaders(ctx context.Context, scheduler *pdapi.Client, regions int) error {
	for regions >= fewRegions {
		stores, err := scheduler.Stores(ctx)
		if err != nil {
			return err
		}
		leadsFew := func(s api.Store) bool { return 10*s.Status.LeaderCount*len(stores) < 9*regions }
		if !slices.ContainsFunc(stores, leadsFew) {
			break
		}
		if !wait.Sleep(ctx, 200*time.Millisecond) {
			return errors.WithStack(ctx.Err())
		}
	}
	return nil
}

func (o *Compare) openShoal(ctx context.Context, name, pd string, cluster *shoalCluster) (peerCluster, error) {
	ctx, cancel := context.WithTimeout(ctx, openBy)
	defer cancel()
	if !o.raw() {
		client, err := rawclient.OpenTxn(ctx, pd, rpc.Files{}, false)
		if err != nil {
			return nil, err
		}
		cluster.client = client
		if name != peerOwn {
			return &shoalTxn{cluster, client}, nil
		}
		db, err := openOwn(ctx, Options{PD: pd})
		return &ownTxn{&shoalTxn{cluster, client}, db}, err
	}
	client, err := openPlain(ctx, "", pd, rpc.Files{}, false)
	cluster.client = client
	return &shoalRaw{cluster, client}, err
}

// shoalCluster is a playground of this process.
type shoalCluster struct {
	stop   chan os.Signal
	ended  chan struct{}
	at     *servers
	client io.Closer
}

// run starts the playground and returns the scheduler's address.
func (c *shoalCluster) run(ctx context.Context, o playground.Options) (pd string, err error) {
	o.FreePorts = true
	ready := make(chan string, 1)
	o.Ready = func(pd string) { ready <- pd }
	var printed bytes.Buffer // valid when the playground has ended, like failure
	var failure error
	go func() {
		defer close(c.ended)
		failure = playground.Run(&o, &printed, c.stop)
	}()
	select {
	case pd := <-ready:
		return pd, nil
	case <-c.ended:
		return "", errors.Errorf("the cluster did not come up: %v\n%s", failure, printed.String())
	case <-ctx.Done():
		c.end()
		return "", errors.WithStack(ctx.Err())
	}
}

func (c *shoalCluster) servers() *servers { return c.at }

// end stops the playground. The second signal ends its processes at once.
func (c *shoalCluster) end() {
	c.stop <- syscall.SIGTERM
	c.stop <- syscall.SIGTERM
	<-c.ended
}

func (c *shoalCluster) close() {
	if c.client != nil {
		_ = c.client.Close() // all operations have ended
	}
	c.end()
}

// shoalRaw serves the workload of raw keys.
type shoalRaw struct {
	*shoalCluster
	raw *rawkv.Client
}

func (s *shoalRaw) write(ctx context.Context, keys, values [][]byte) error {
	if len(keys) == 1 {
		return s.raw.Put(ctx, keys[0], values[0])
	}
	return s.raw.BatchPut(ctx, keys, values)
}

func (s *shoalRaw) read(ctx context.Context, key []byte) ([]byte, error) { return s.raw.Get(ctx, key) }

func (s *shoalRaw) scan(ctx context.Context, start, end []byte, limit int) (keys, values [][]byte, err error) {
	return s.raw.Scan(ctx, start, end, limit)
}

// shoalTxn serves the workload of transactions. They commit in one phase where that is possible, as etcd's
// do.
type shoalTxn struct {
	*shoalCluster
	txn *txnkv.Client
}

func (s *shoalTxn) write(ctx context.Context, keys, values [][]byte) error {
	for {
		txn, err := s.txn.Begin()
		if err != nil {
			return err
		}
		txn.SetEnableAsyncCommit(true)
		txn.SetEnable1PC(true)
		for i, key := range keys {
			if values[i] == nil {
				err = txn.Delete(key)
			} else {
				err = txn.Set(key, values[i])
			}
			if err != nil {
				return err
			}
		}
		if err = txn.Commit(ctx); abortReason(err) == "" || ctx.Err() != nil {
			return err
		}
	}
}

func (s *shoalTxn) read(ctx context.Context, key []byte) ([]byte, error) {
	txn, err := s.txn.Begin()
	if err != nil {
		return nil, err
	}
	found, err := get(ctx, txn, [][]byte{key})
	return found[string(key)], err
}

func (s *shoalTxn) scan(_ context.Context, start, end []byte, limit int) (keys, values [][]byte, err error) {
	txn, err := s.txn.Begin()
	if err != nil {
		return nil, nil, err
	}
	return scanTxn(txn, start, end, limit, false)
}
