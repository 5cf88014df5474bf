// Package rawclient (internal) opens the public clients for commands: Open for raw keys, OpenTxn for
// transactions. It first checks quickly whether the cluster answers, so that an error appears at once and not
// after the client's long timeout. It also silences the client's global logger.
package rawclient

import (
	"context"
	"os"
	"strings"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	textlog "github.com/pingcap/log"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
)

// Open connects to the cluster of the schedulers at host:port,…, over TLS if there are certificate files.
// With verbose, the client logs to standard error. ctx limits only the opening; the client continues to work
// after ctx ends. If ctx has an interceptor of client-go, the client calls the interceptors in the contexts
// of its requests.
//
// The client's writes are atomic with compare-and-swaps. A plain write could land between the comparison and
// the write of another client's swap, and would be lost although it was acknowledged.
func Open(ctx context.Context, endpoints string, files rpc.Files, verbose bool) (*rawkv.Client, error) {
	return OpenIn(ctx, "", endpoints, files, verbose)
}

// OpenIn is Open for the raw keys of a keyspace. Without one, it is Open.
func OpenIn(ctx context.Context, keyspace, endpoints string, files rpc.Files, verbose bool) (*rawkv.Client, error) {
	if err := Prepare(ctx, endpoints, files, verbose); err != nil {
		return nil, err
	}
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	opened := context.AfterFunc(ctx, end)
	if interceptor.GetRPCInterceptorFromCtx(ctx) != nil { // requests in batches have no context
		config.UpdateGlobal(func(c *config.Config) { c.TiKVClient.MaxBatchSize = 0 })
	}
	opts := []rawkv.ClientOpt{
		rawkv.WithSecurity(config.GetGlobalConfig().Security),
		rawkv.WithGRPCDialOptions(grpc.WithChainUnaryInterceptor(intercept)),
	}
	if keyspace != "" {
		opts = append(opts, rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2), rawkv.WithKeyspace(keyspace))
	}
	client, err := rawkv.NewClientWithOpts(life, strings.Split(endpoints, ","), opts...)
	if err == nil && !opened() {
		_ = client.Close() // the caller has given up
		err = context.Cause(ctx)
	}
	if err != nil {
		end()
		return nil, errors.Annotate(err, "cannot connect to the cluster")
	}
	return client.SetAtomicForCAS(true), nil
}

// Request is the type of all requests of a client for raw keys, for interceptors.
const Request tikvrpc.CmdType = 0

// intercept calls the interceptor of a request's context. The library does that only for transactions.
func intercept(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	interceptor := interceptor.GetRPCInterceptorFromCtx(ctx)
	to, ok := req.(interface{ GetContext() *kvrpcpb.Context })
	if interceptor == nil || !ok {
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	if err := ctx.Err(); err != nil { // the request is not sent, so it must not count as one without an answer
		return status.FromContextError(err).Err()
	}
	_, err := interceptor.Wrap(func(string, *tikvrpc.Request) (*tikvrpc.Response, error) {
		err := invoke(ctx, method, req, reply, conn, opts...)
		return &tikvrpc.Response{Resp: reply}, err
	})(conn.Target(), tikvrpc.NewRequest(Request, req, kvrpcpb.Context{RegionId: to.GetContext().GetRegionId()}))
	return err
}

// OpenTxn is Open for transactions.
func OpenTxn(ctx context.Context, endpoints string, files rpc.Files, verbose bool) (*txnkv.Client, error) {
	return OpenTxnIn(ctx, "", endpoints, files, verbose)
}

// OpenTxnIn is OpenIn for transactions.
func OpenTxnIn(ctx context.Context, keyspace, endpoints string, files rpc.Files, verbose bool) (*txnkv.Client, error) {
	if err := Prepare(ctx, endpoints, files, verbose); err != nil {
		return nil, err
	}
	var opts []txnkv.ClientOpt
	if keyspace != "" {
		opts = append(opts, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(keyspace))
	}
	client, err := txnkv.NewClient(strings.Split(endpoints, ","), opts...)
	return client, errors.Annotate(err, "cannot connect to the cluster")
}

// Prepare checks that the cluster answers and has stores, and sets the global configuration of the client.
func Prepare(ctx context.Context, endpoints string, files rpc.Files, verbose bool) error {
	pd, err := pdapi.NewSecure(endpoints, files)
	if err != nil {
		return err
	}
	stores, err := pd.Stores(ctx)
	if err != nil {
		return err
	}
	if len(stores) == 0 {
		return errors.Errorf("the scheduler at %s has no stores; start one with `shoal store --pd %s`", endpoints,
			endpoints)
	}
	// Parts of the client read its global configuration.
	config.UpdateGlobal(func(c *config.Config) { c.Security = config.NewSecurity(files.CA, files.Cert, files.Key, nil) })
	return setClientLog(verbose)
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
	return silenceEtcdClient()
}

// etcdLogLevel is the environment variable with the log level of etcd's client.
const etcdLogLevel = "ETCD_CLIENT_DEBUG"

// silenceEtcdClient silences the client of etcd with which client-go reads the safe point. It would write a
// line of JSON to standard error for each retry, and client-go has no option for its logger.
func silenceEtcdClient() error {
	if os.Getenv(etcdLogLevel) != "" {
		return nil
	}
	return errors.WithStack(os.Setenv(etcdLogLevel, zap.FatalLevel.String()))
}

// acceptAll continues after a fatal message.
type acceptAll struct{}

func (acceptAll) OnWrite(*zapcore.CheckedEntry, []zapcore.Field) {}
