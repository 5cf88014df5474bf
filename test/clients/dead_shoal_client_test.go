//go:build clients

package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// death is the moment at which Shoal's own client dies during a transfer between two regions.
type death struct {
	// parallel selects a parallel commit (T36). Otherwise the client locks the other region, and then commits
	// the region of its primary key with an atomic command.
	parallel bool
	// reachesPrimary and reachesOther are set if the first request arrives in that region.
	reachesPrimary, reachesOther bool
}

var deaths = []death{
	{parallel: true, reachesPrimary: true, reachesOther: true},
	{parallel: true, reachesPrimary: true},
	{parallel: true, reachesOther: true},
	{reachesPrimary: true, reachesOther: true},
	{reachesOther: true},
}

// checkDeadShoalClient lets one transfer die at each of these moments. TiKV's client must then find exactly
// those transfers that have reached both regions.
func checkDeadShoalClient(b *bank) {
	t := b.cluster.t
	clientGo, err := txnkv.NewClient(b.cluster.Endpoints())
	require.NoError(t, err)
	defer clientGo.Close()
	env := &dyingEnv{t: t, clientGo: clientGo}
	c := keyclient.New(env, keyclient.Config{})
	for i, d := range deaths {
		from := 2 + i // checkDeadClient uses the first two accounts
		to, receipt := accounts/2+from, b.key(0, fmt.Sprint("receipt-shoal", from))
		env.warmUp(c, b.key(0, "absent"), b.key(slots/2, "absent"))
		env.death, env.primary, env.parallel, env.locked = &d, b.accounts[from], false, nil
		transfer := c.Begin()
		writes := rows{b.accounts[from]: "-1", b.accounts[to]: "1", receipt: fmt.Sprintf("%d,%d,1", from, to)}
		for key, value := range writes {
			require.NoError(t, transfer.Write(keyclient.Write{Key: []byte(key), Value: []byte(value)}))
		}
		_, err := transfer.Commit(t.Context(), !d.parallel) // a second attempt never commits in parallel
		committed := d.reachesPrimary && d.reachesOther
		require.Equal(t, committed, err == nil, "%+v: %v", d, err)
		require.Equal(t, d.parallel, env.parallel, "%+v", d)
		require.Equal(t, d.parallel && d.reachesPrimary, slices.Contains(env.locked, b.accounts[from]), "%+v", d)
		require.Equal(t, d.reachesOther, slices.Contains(env.locked, b.accounts[to]), "%+v", d)
		b.record(receipt, committed)
	}
	b.checkRows(b.tellers[0].driver.must("scan", b.bounds()...))
}

// dyingEnv implements the methods of keyclient.Env that a small commit needs.
type dyingEnv struct {
	keyclient.Env
	t *testing.T
	// clientGo provides the connection to the schedulers.
	clientGo *txnkv.Client
	// death is nil while the client is healthy. primary is the primary key of the transfer in which it dies.
	death   *death
	primary string
	// parallel is set when the client sends a prewrite of a parallel commit.
	parallel bool
	// locked has the first key of each prewrite that has succeeded.
	locked []string
}

// warmUp deletes two keys until the client commits in parallel, which it does only after a store has
// returned a bound for the commit timestamp (T34).
func (e *dyingEnv) warmUp(c *keyclient.Client, keys ...string) {
	e.death, e.parallel = nil, false
	require.NoError(e.t, retry(func() error {
		txn := c.Begin()
		for _, key := range keys {
			require.NoError(e.t, txn.Write(keyclient.Write{Key: []byte(key), Op: atomicpb.Delete}))
		}
		if _, err := txn.Commit(e.t.Context(), false); err != nil || !e.parallel {
			return errors.Join(errTemporary, err)
		}
		return nil
	}))
}

func (e *dyingEnv) Timestamp(ctx context.Context) (uint64, error) {
	return e.clientGo.GetTimestamp(ctx)
}

func (e *dyingEnv) Locate(ctx context.Context, stored []byte) (*metapb.Region, *metapb.Peer, error) {
	undecoded := e.clientGo.GetPDClient().(*tikv.CodecPDClient).Client
	r, err := undecoded.GetRegion(ctx, stored)
	if err != nil {
		return nil, nil, err
	}
	return r.Meta, r.Leader, nil
}

func (*dyingEnv) LocateRange(context.Context, keyrange.Range, int) []keyclient.Located { return nil }

func (e *dyingEnv) Exchange(ctx context.Context, calls []keyclient.Call) {
	for i := range calls {
		if req := calls[i].Request; e.arrives(req) {
			calls[i].Response, calls[i].Err = e.send(ctx, req)
		} else {
			calls[i].Err = errors.New("the client is dead")
		}
	}
}

func (e *dyingEnv) arrives(req keyclient.Request) bool {
	prewrite, locks := req.(*kvrpcpb.PrewriteRequest)
	_, atomic := req.(*kvrpcpb.RawCoprocessorRequest)
	e.parallel = e.parallel || prewrite.GetUseAsyncCommit()
	switch {
	case e.death == nil:
		return true
	case atomic || locks && string(prewrite.Mutations[0].Key) == e.primary:
		return e.death.reachesPrimary
	}
	return locks && e.death.reachesOther
}

func (e *dyingEnv) send(ctx context.Context, req keyclient.Request) (keyclient.Response, error) {
	store, err := e.clientGo.GetPDClient().GetStore(ctx, req.GetContext().Peer.StoreId)
	require.NoError(e.t, err)
	conn, err := grpc.NewClient(store.Address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(e.t, err)
	defer conn.Close()
	switch kv := tikvpb.NewTikvClient(conn); req := req.(type) {
	case *kvrpcpb.PrewriteRequest:
		resp, err := kv.KvPrewrite(ctx, req)
		if err == nil && resp.RegionError == nil && len(resp.Errors) == 0 {
			e.locked = append(e.locked, string(req.Mutations[0].Key))
		}
		return resp, err
	case *kvrpcpb.RawCoprocessorRequest:
		return kv.RawCoprocessor(ctx, req)
	case *kvrpcpb.CommitRequest:
		return kv.KvCommit(ctx, req)
	case *kvrpcpb.BatchRollbackRequest:
		return kv.KvBatchRollback(ctx, req)
	}
	e.t.Fatalf("a commit without conflicts sends no %T", req)
	return nil, nil
}

// Pause ends the operation instead of waiting, so that a dead client repeats nothing.
func (*dyingEnv) Pause(context.Context, time.Duration) bool { return false }

func (*dyingEnv) Now() time.Duration { return 0 }

func (*dyingEnv) Outlast(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(ctx)
}

func (e *dyingEnv) Background(ctx context.Context, work func(context.Context)) {
	if e.death == nil {
		work(ctx)
	}
}
