// Package rawclient (internal) opens TiKV's clients on a client.Cluster, for the spool, benchmarks and tests:
// Raw for raw keys, and Txn for transactions. It first checks quickly whether the cluster answers, so that an
// error appears at once and not after the client's long timeout. It also silences the client's global logger.
package rawclient

import (
	"context"
	"fmt"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	textlog "github.com/pingcap/log"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
)

// Raw opens a client for the raw keys of a keyspace, or for those of API version 1 if the name is empty. ctx
// limits only the opening.
//
// The client's writes are atomic with compare-and-swaps. A plain write could land between the comparison and
// the write of another client's swap, and would be lost although it was acknowledged.
func Raw(ctx context.Context, c *client.Cluster, keyspace string) (raw *rawkv.Client, err error) {
	opts := []rawkv.ClientOpt{
		rawkv.WithPDOptions(pdOptions(c)...),
		rawkv.WithGRPCDialOptions(c.Security().LibraryOptions()...),
	}
	if keyspace != "" {
		opts = append(opts, rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace(keyspace))
	}
	err = open(ctx, c, func(life context.Context, addrs []string) (uint64, func(), error) {
		if raw, err = rawkv.NewClientWithOpts(life, addrs, opts...); err != nil {
			return 0, nil, err
		}
		return raw.ClusterID(), func() { _ = raw.Close() }, nil
	})
	if err != nil {
		return nil, err
	}
	return raw.SetAtomicForCAS(true), nil
}

// Txn is Raw for transactions.
func Txn(ctx context.Context, c *client.Cluster, keyspace string) (*txnkv.Client, error) {
	security := securityOf(c) // the library reads these files itself, and would otherwise retry each request
	if _, err := security.ToTLSConfig(); err != nil {
		return nil, errors.Annotate(err, "TiKV's client cannot read the files of TLS: save them as UTF-8 without a byte-order mark")
	}
	pd, err := PD(ctx, c, tikv.ModeTxn, keyspace)
	if err != nil {
		return nil, err
	}
	stores := Stores(c, pd)
	store, err := tikv.NewKVStore(fmt.Sprint("tikv-", c.ID()), pd, safePoints{tikv.NewMockSafePointKV(), pd}, stores)
	if err != nil {
		pd.Close()
		_ = stores.Close() // it is unused
		return nil, errors.Annotate(err, "cannot connect to the cluster")
	}
	return &txnkv.Client{KVStore: store}, nil
}

// KeyspaceOf returns a client's keyspace as of its opening, or nil.
func KeyspaceOf(txn *txnkv.Client) *keyspacepb.KeyspaceMeta {
	if coded, ok := txn.GetPDClient().(*tikv.CodecPDClient); ok {
		return coded.GetCodec().GetKeyspaceMeta()
	}
	return nil
}

// Open is OpenIn without a keyspace.
func Open(ctx context.Context, endpoints string, files rpc.Files, verbose bool) (*rawkv.Client, error) {
	return OpenIn(ctx, "", endpoints, files, verbose)
}

// OpenIn is Raw for a benchmark or a test, which needs nothing else of the cluster.
func OpenIn(ctx context.Context, keyspace, endpoints string, files rpc.Files, verbose bool) (*rawkv.Client, error) {
	return alone(ctx, Raw, keyspace, client.Options{PD: endpoints, Files: files, Verbose: verbose})
}

// OpenTxn is Open for transactions.
func OpenTxn(ctx context.Context, endpoints string, files rpc.Files, verbose bool) (*txnkv.Client, error) {
	return OpenTxnIn(ctx, "", endpoints, files, verbose)
}

// OpenTxnIn is OpenIn for transactions.
func OpenTxnIn(ctx context.Context, keyspace, endpoints string, files rpc.Files, verbose bool) (*txnkv.Client, error) {
	return alone(ctx, Txn, keyspace, client.Options{PD: endpoints, Files: files, Verbose: verbose})
}

func alone[T any](ctx context.Context, open func(context.Context, *client.Cluster, string) (*T, error),
	keyspace string, o client.Options,
) (*T, error) {
	c, err := client.New(o)
	if err != nil {
		return nil, err
	}
	defer c.Close() // TiKV's clients have their own connections
	return open(ctx, c, keyspace)
}

// setClientLog silences the client's global logger, or replaces it by one of package log.
func setClientLog(verbose bool) error {
	logger := zap.NewNop()
	if verbose {
		l, err := log.New(log.Default())
		if err != nil {
			return err
		}
		logger = l.Logger
	}
	// The client ends the process if another cluster answers than before; with this hook the command fails with
	// an error instead.
	logger = logger.WithOptions(zap.WithFatalHook(acceptAll{}))
	textlog.ReplaceGlobals(logger, &textlog.ZapProperties{Core: logger.Core(), Level: zap.NewAtomicLevel()})
	return nil
}

// acceptAll continues after a fatal message.
type acceptAll struct{}

func (acceptAll) OnWrite(*zapcore.CheckedEntry, []zapcore.Field) {}
