package spool

import (
	"context"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/config/retry"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"

	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/spool/internal/machine"
)

var (
	// errLocked means that another transaction may be about to change a key.
	errLocked = errors.NewNoStackError("another transaction has locked a key of these rows")
	// errOldStore means that a store ignores atomicpb.LastChanges.
	errOldStore = errors.NewNoStackError("a store does not report when a key was deleted; upgrade all stores")
)

// newest begins with an ordinary batch get, because the client resolves locks only for that.
func (c client) newest(ctx context.Context, at uint64, keys [][]byte) ([]machine.Evidence, error) {
	found, err := c.GetSnapshot(at).BatchGet(ctx, keys, kv.WithReturnCommitTS())
	if err != nil {
		return nil, classify(err)
	}
	absent := slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool { return found[string(key)].CommitTS > 0 })
	changes := make(map[string]*kvrpcpb.KvPair, len(absent))
	if err := c.lastChanges(tikv.NewBackofferWithVars(ctx, patience, nil), at, absent, changes); err != nil {
		return nil, classify(err)
	}
	all := make([]machine.Evidence, len(keys))
	for i, key := range keys {
		last := changes[string(key)]
		commit := c.reached.original(max(found[string(key)].CommitTS, last.GetCommitTs()))
		if string(last.GetValue()) == atomicpb.Unrecorded {
			all[i].Deleted = max(commit, c.reached.keys.AsOf) // a backup has no deletions either
		} else {
			all[i].Newest = commit
		}
	}
	return all, nil
}

// lastChanges adds the pairs of absent keys to a map. A get would not show when a key was deleted.
func (c client) lastChanges(bo *tikv.Backoffer, at uint64, keys [][]byte, into map[string]*kvrpcpb.KvPair) error {
	groups, _, err := c.GetRegionCache().GroupKeysByRegion(bo, keys, nil)
	if err != nil {
		return err
	}
	for region, keys := range groups { // order-free: fills a map
		req := tikvrpc.NewRequest(tikvrpc.CmdBatchGet, &kvrpcpb.BatchGetRequest{Keys: keys, Version: at},
			kvrpcpb.Context{TxnSource: atomicpb.LastChanges})
		res, err := c.SendReq(bo, req, region, tikv.ReadTimeoutMedium)
		if err != nil {
			return err
		}
		answer, _ := res.Resp.(*kvrpcpb.BatchGetResponse)
		if moved := answer.GetRegionError(); moved == nil {
			err = addPairs(into, answer, len(keys))
		} else if err = bo.Backoff(retry.BoRegionMiss, errors.New(moved.String())); err == nil {
			err = c.lastChanges(bo, at, keys, into)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func addPairs(into map[string]*kvrpcpb.KvPair, answer *kvrpcpb.BatchGetResponse, keys int) error {
	for _, p := range answer.GetPairs() {
		switch {
		case p.Error.GetLocked() != nil:
			return errLocked
		case p.Error != nil:
			return errors.New(p.Error.String())
		}
		into[string(p.Key)] = p
	}
	if len(answer.GetPairs()) != keys {
		return errOldStore
	}
	return nil
}
