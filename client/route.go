package client

import (
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/region"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// lookUpTimeout limits a request to the scheduler, so that the caller decides how long it tries.
const lookUpTimeout = 10 * time.Second

// Region is a region with the peer that should lead it.
type Region = pdgrpc.Region

// StoreError is a store's refusal of a request.
type StoreError struct {
	Store uint64
	Text  string
	// Region is set if the request may succeed later, or elsewhere.
	Region *errorpb.Error
}

func (e *StoreError) Error() string { return fmt.Sprintf("store %d: %s", e.Store, e.Text) }

// ErrNoRoute is the cause of an error if the scheduler has not named a region or a store. It is temporary.
var ErrNoRoute = errors.NewNoStackError("the scheduler shows no way to the keys")

// lookUp sends a request to the scheduler.
func lookUp[T any](ctx context.Context, c *Cluster, ask func(context.Context, *pdgrpc.Client) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout)
	defer cancel()
	var found T
	s, err := c.Scheduler(ctx)
	if err == nil {
		found, err = ask(ctx, s)
	}
	if err != nil && status.Code(err) != codes.PermissionDenied {
		err = fmt.Errorf("%w: %w", ErrNoRoute, err)
	}
	return found, err
}

// Store returns the shared connection to a store. It asks for the address each time, because a store may
// restart at another one. So it suits streams and large requests.
func (c *Cluster) Store(ctx context.Context, id uint64) (*grpc.ClientConn, error) {
	store, err := lookUp(ctx, c, func(ctx context.Context, s *pdgrpc.Client) (*metapb.Store, error) {
		return s.GetStore(ctx, id)
	})
	if err != nil {
		return nil, err
	}
	return c.stores.Get(store.Address, c.Security().Dial)
}

// OnRegion calls do for the region of a stored key, until it succeeds or ctx ends. After each failure it
// calls giveUp, whose error ends the attempts. If do returns a *StoreError that names another leader or
// region, the next attempt goes there, because the scheduler may not know it yet.
//
// It is for streams and large requests, and caches no routes, because each bulk load changes its region's
// epoch, and a backup needs to know which replicas are behind at present.
func (c *Cluster) OnRegion(ctx context.Context, key []byte, do func(Region) error, giveUp func(error) error) error {
	pauses := wait.Backoff{First: 10 * time.Millisecond, Longest: time.Second}
	for r := (Region{}); ; {
		var err error
		if r.Leader == nil {
			r, err = c.locate(ctx, key)
		}
		if err == nil {
			err = do(r)
		}
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := giveUp(err); err != nil {
			return err
		}
		r = redirect(ctx, r, key, err)
		if !pauses.Sleep(ctx) {
			return context.Cause(ctx)
		}
	}
}

// locate returns the region of a key. If the scheduler knows no leader, any peer can name it.
func (c *Cluster) locate(ctx context.Context, key []byte) (Region, error) {
	return lookUp(ctx, c, func(ctx context.Context, s *pdgrpc.Client) (Region, error) {
		found, err := s.ScanRegions(ctx, key, keyrange.After(key), 1)
		if err != nil || len(found) == 0 || len(found[0].Meta.GetPeers()) == 0 || !region.Contains(found[0].Meta, key) {
			return Region{}, cmp.Or(err, errors.New("it knows no region there yet"))
		}
		r := found[0]
		r.Leader = cmp.Or(r.Leader, r.Meta.Peers[rand.N(len(r.Meta.Peers))])
		return r, nil
	})
}

// redirect returns the place that an error names for a key. Otherwise the result has no leader.
func redirect(ctx context.Context, from Region, key []byte, err error) Region {
	refusal, ok := stderrors.AsType[*StoreError](err)
	if !ok || refusal.Region == nil {
		return Region{}
	}
	to, ok := keyclient.Redirect(ctx, keyclient.Located{Region: from.Meta, Leader: from.Leader}, key, refusal.Region)
	if !ok {
		return Region{}
	}
	return Region{Meta: to.Region, Leader: to.Leader}
}
