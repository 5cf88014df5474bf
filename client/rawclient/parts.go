package rawclient

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/opt"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/rpc"
)

// The constructors of TiKV's clients read the authorities only once, and read the safe point only from the
// schedulers that they were given. Such a client fails after a new authority, or when those schedulers are
// replaced. This file assembles the same parts without these faults.

// open checks the cluster, and calls connect with a context that ends with ctx only during that call. connect
// returns the ID of the cluster that it has reached, and a function that closes its client.
func open(ctx context.Context, c *client.Cluster,
	connect func(life context.Context, addrs []string) (cluster uint64, undo func(), _ error),
) error {
	if err := c.Check(ctx); err != nil {
		return err
	}
	// The client checks whether a store is alive with its global configuration.
	config.UpdateGlobal(func(global *config.Config) { global.Security = securityOf(c) })
	if err := setClientLog(c.Options().Verbose); err != nil {
		return err
	}
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	detach := context.AfterFunc(ctx, end)
	// The first scheduler has just answered, and names the others. The client would wait for each silent one.
	cluster, undo, err := connect(life, c.Addresses()[:1])
	detached := detach()
	switch {
	case err != nil:
	case !detached:
		undo()
		err = context.Cause(ctx)
	case cluster != c.ID():
		undo()
		err = &client.OtherClusterError{Own: c.ID(), Other: cluster}
	default:
		return nil
	}
	end()
	return errors.Annotate(err, "cannot connect to the cluster")
}

func securityOf(c *client.Cluster) config.Security {
	files := c.Options().Files
	return config.NewSecurity(files.CA, files.Cert, files.Key, nil)
}

// openAttempts is the number of attempts, a second apart, with which PD's client looks for its first leader.
const openAttempts = 15

func pdOptions(c *client.Cluster) []opt.ClientOption {
	pings := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second})
	return []opt.ClientOption{
		opt.WithGRPCDialOptions(append(c.Security().LibraryOptions(), pings)...), opt.WithMaxErrorRetry(openAttempts),
	}
}

// PD opens PD's client, which encodes keys for a mode and a keyspace. The keyspace may be empty.
func PD(ctx context.Context, c *client.Cluster, mode tikv.Mode, keyspace string) (*tikv.CodecPDClient, error) {
	var coded *tikv.CodecPDClient
	err := open(ctx, c, func(life context.Context, addrs []string) (uint64, func(), error) {
		plain, err := pd.NewClientWithContext(life, addrs, pd.SecurityOption{}, pdOptions(c)...)
		if err != nil {
			return 0, nil, err
		}
		if keyspace == "" {
			coded = tikv.NewCodecPDClient(mode, plain)
		} else if coded, err = tikv.NewCodecPDClientWithKeyspace(mode, plain, keyspace); err != nil {
			plain.Close()
			return 0, nil, err
		}
		return plain.GetClusterID(life), plain.Close, nil
	})
	return coded, err
}

// Leader returns the connection of PD's client to the leading scheduler.
func Leader(c pd.Client) (*grpc.ClientConn, error) {
	if conn := c.GetServiceDiscovery().GetServingEndpointClientConn(); conn != nil {
		return conn, nil
	}
	return nil, errors.New("the schedulers have no leader")
}

// safePoints reads the safe point from the etcd of the current leader. A client that cannot read it for 100
// seconds refuses all reads. The client calls only Get and Close.
type safePoints struct {
	tikv.SafePointKV
	pd pd.Client
}

// Get implements tikv.SafePointKV.
func (s safePoints) Get(key string) (string, error) {
	conn, err := Leader(s.pd)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	res, err := etcdserverpb.NewKVClient(conn).Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(key)})
	if err != nil || len(res.Kvs) == 0 {
		return "", err
	}
	return string(res.Kvs[0].Value), nil
}

// Stores returns the part of TiKV's client that sends requests to stores.
func Stores(c *client.Cluster, pd *tikv.CodecPDClient) tikv.Client {
	sender := tikv.NewRPCClient(tikv.WithSecurity(securityOf(c)), tikv.WithCodec(pd.GetCodec()))
	if !c.Security().Enabled() {
		return sender
	}
	return &renewing{Client: sender, security: c.Security(), first: c.Security().Authorities()}
}

// renewing replaces the connections to a store if a request fails and the authorities have changed. The
// library accepts no dialer for these connections, and reads the authorities only when it creates them.
type renewing struct {
	tikv.Client
	security rpc.Security
	// first are the authorities at the start, and last has those at the last failure, by address.
	first string
	last  sync.Map
}

// SendRequest implements tikv.Client.
func (r *renewing) SendRequest(ctx context.Context, addr string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	res, err := r.Client.SendRequest(ctx, addr, req, timeout)
	if err != nil && ctx.Err() != context.Canceled {
		now := r.security.Authorities()
		before, _ := r.last.Swap(addr, now)
		if cmp.Or[any](before, r.first) != now {
			_ = r.CloseAddr(addr) // it always succeeds
		}
	}
	return res, err
}
