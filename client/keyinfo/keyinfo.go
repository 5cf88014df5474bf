// Package keyinfo (internal) reads what the stores have of a transactional key: its lock, its commit records
// and its old values. TiKV's client has the request, but no function for it.
package keyinfo

import (
	"context"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// patience is the time in ms for pauses between attempts. The context may end sooner.
const patience = 20_000

// Of requests the records of a key from the store that leads its region. The commit records are sorted, with
// the newest first.
func Of(ctx context.Context, client *txnkv.Client, key []byte) (*kvrpcpb.MvccInfo, error) {
	return request(ctx, client, key, 0)
}

// Newest is Of for at most limit commit records, with their values; 0 means all. more is set if the key has
// older records.
func Newest(ctx context.Context, client *txnkv.Client, key []byte, limit uint32,
) (info *kvrpcpb.MvccInfo, more bool, err error) {
	if limit == 0 {
		info, err = Of(ctx, client, key)
		return info, false, err
	}
	info, err = request(ctx, client, key, limit+1)
	if err != nil || len(info.GetWrites()) <= int(limit) {
		return info, false, err
	}
	info.Writes = info.Writes[:limit]
	kept := map[uint64]bool{info.Lock.GetStartTs(): true}
	for _, w := range info.Writes {
		kept[w.StartTs] = true
	}
	info.Values = slices.DeleteFunc(info.Values, func(v *kvrpcpb.MvccValue) bool { return !kept[v.StartTs] })
	return info, true, nil
}

func request(ctx context.Context, client *txnkv.Client, key []byte, limit uint32) (*kvrpcpb.MvccInfo, error) {
	bo := tikv.NewBackofferWithVars(ctx, patience, nil)
	for {
		at, err := client.GetRegionCache().LocateKey(bo, key)
		if err != nil {
			return nil, err
		}
		req := tikvrpc.NewRequest(tikvrpc.CmdMvccGetByKey, &kvrpcpb.MvccGetByKeyRequest{Key: key})
		req.TxnSource = atomicpb.WithRecordLimit(limit)
		res, err := client.SendReq(bo, req, at.Region, tikv.ReadTimeoutMedium)
		if err != nil {
			return nil, err
		}
		refused, err := res.GetRegionError()
		if err != nil {
			return nil, err
		}
		if refused != nil {
			if err := bo.Backoff(tikv.BoRegionMiss(), errors.New(refused.String())); err != nil {
				return nil, err
			}
			continue
		}
		answer, ok := res.Resp.(*kvrpcpb.MvccGetByKeyResponse)
		switch {
		case !ok:
			return nil, errors.Errorf("the store answers with a %T", res.Resp)
		case answer.Error != "":
			return nil, errors.New(answer.Error)
		}
		return answer.Info, nil
	}
}
