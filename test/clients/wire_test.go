//go:build e2e

// Package clients replays the requests of TiKV's clients for Rust and Java, and reads the answers like them:
// neither runs in a Go test, and both read some answers differently from client-go. The client for Python
// uses the one for Rust.
package clients

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoal-kv/shoal/kv/keys"
)

// patience limits each test.
const patience = time.Minute

// wire finds regions, stores and timestamps. Both clients do this in the same way.
type wire struct {
	ctx    context.Context
	pd     pdpb.PDClient
	header *pdpb.RequestHeader
	tso    pdpb.PD_TsoClient
	stores map[uint64]tikvpb.TikvClient
	conns  []*grpc.ClientConn
	// raw is set if keys are not encoded.
	raw bool
}

func connect(t *testing.T, scheduler string, raw bool) *wire {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	w := &wire{ctx: ctx, stores: make(map[uint64]tikvpb.TikvClient), raw: raw}
	t.Cleanup(func() {
		cancel()
		for _, conn := range w.conns {
			require.NoError(t, conn.Close())
		}
	})
	conn, err := w.dial(scheduler)
	require.NoError(t, err)
	w.pd = pdpb.NewPDClient(conn)
	members, err := w.pd.GetMembers(ctx, &pdpb.GetMembersRequest{})
	require.NoError(t, err)
	w.header = &pdpb.RequestHeader{ClusterId: members.Header.ClusterId}
	w.tso, err = w.pd.Tso(ctx)
	require.NoError(t, err)
	return w
}

func (w *wire) dial(address string) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err == nil {
		w.conns = append(w.conns, conn)
	}
	return conn, err
}

func (w *wire) timestamp() (uint64, error) {
	if err := w.tso.Send(&pdpb.TsoRequest{Header: w.header, Count: 1}); err != nil {
		return 0, err
	}
	resp, err := w.tso.Recv()
	return uint64(resp.GetTimestamp().GetPhysical())<<18 + uint64(resp.GetTimestamp().GetLogical()), err
}

// stored returns a key in the form of the regions' boundaries.
func (w *wire) stored(key string) []byte {
	if w.raw || key == "" {
		return []byte(key)
	}
	return keys.EncodeBytes(nil, []byte(key))
}

// place is a region and the store that leads it.
type place struct {
	*metapb.Region
	context *kvrpcpb.Context
	store   tikvpb.TikvClient
	// end is the end of the region as a user's key, or empty.
	end string
}

// locate returns the region of a key. If the region has no leader, it waits for one.
func (w *wire) locate(key string) (at *place, err error) {
	for try := range attempts {
		if at, err = w.lookUp(key); err == nil {
			break
		}
		backOff(try)
	}
	return at, err
}

func (w *wire) lookUp(key string) (*place, error) {
	got, err := w.pd.GetRegion(w.ctx, &pdpb.GetRegionRequest{Header: w.header, RegionKey: w.stored(key)})
	if err != nil || got.Region == nil || got.Leader == nil {
		return nil, errors.Join(err, fmt.Errorf("no leader for %q is known", key))
	}
	at := &place{Region: got.Region, end: string(got.Region.EndKey), context: &kvrpcpb.Context{
		RegionId: got.Region.Id, RegionEpoch: got.Region.RegionEpoch, Peer: got.Leader,
	}}
	if !w.raw && at.end != "" {
		end, err := keys.DecodeKey(got.Region.EndKey)
		if err != nil {
			return nil, err
		}
		at.end = string(end)
	}
	if at.store = w.stores[got.Leader.StoreId]; at.store == nil {
		found, err := w.pd.GetStore(w.ctx, &pdpb.GetStoreRequest{Header: w.header, StoreId: got.Leader.StoreId})
		if err != nil {
			return nil, err
		}
		conn, err := w.dial(found.Store.Address)
		if err != nil {
			return nil, err
		}
		at.store = tikvpb.NewTikvClient(conn)
		w.stores[got.Leader.StoreId] = at.store
	}
	return at, nil
}

type response interface{ GetRegionError() *errorpb.Error }

// method is a gRPC method of a store.
type method[Q, R any] func(tikvpb.TikvClient, context.Context, Q, ...grpc.CallOption) (R, error)

// attempts is the number of times that a request is sent. Both clients repeat requests at least as often.
const attempts = 10

// send sends a request to the region of a key. It repeats the request after each region error that is not
// final for the client. build gets the region, because a repeated request may be sent to another region.
func send[Q any, R response](c *client, key string, do method[Q, R], build func(*place) Q) (
	resp R, at *place, err error,
) {
	for try := range attempts {
		if at, err = c.locate(key); err == nil {
			if resp, err = do(at.store, c.ctx, build(at)); err == nil {
				refused := resp.GetRegionError()
				if refused == nil {
					return resp, at, nil
				}
				if err = errors.New(refused.String()); c.final(refused) {
					return resp, at, err
				}
			}
		}
		backOff(try)
	}
	return resp, at, err
}

// backOff waits like both clients after region errors and locks.
func backOff(try int) { time.Sleep(min(2*time.Millisecond<<try, 500*time.Millisecond)) }
