// Package locks (internal) resolves the locks of transactions through TiKV's client.
package locks

import (
	"bytes"
	"context"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// timeout is the time in ms for pauses between attempts. The context may end sooner.
const timeout = 20_000

// Sweep performs a sweep. The client's own resolver cannot replace it, because that identifies transactions
// by their start alone.
func Sweep(ctx context.Context, client *txnkv.Client, s *gc.Sweep) error {
	bo, done := tikv.NewGcResolveLockMaxBackoffer(ctx), s.Done()
	for s.Next() != nil {
		resp, end, err := send(bo, client, s.Next())
		switch {
		case err != nil:
			return err
		case resp == nil:
			s.Again()
		default:
			if err := s.Answer(resp, end); err != nil {
				return err
			}
		}
		if s.Done() > done {
			bo, done = tikv.NewGcResolveLockMaxBackoffer(ctx), s.Done()
		}
	}
	return nil
}

// Unlock removes a transaction's lock from a key, whatever the transaction's outcome is.
func Unlock(ctx context.Context, client *txnkv.Client, key []byte, start uint64) error {
	for bo := tikv.NewBackofferWithVars(ctx, timeout, nil); ; {
		resp, _, err := send(bo, client, gc.Unlock(key, start))
		if err != nil {
			return err
		}
		if status, ok := resp.(*kvrpcpb.CheckTxnStatusResponse); ok {
			if status.Error != nil {
				return errors.Errorf("the store keeps the lock: %v", status.Error)
			}
			return nil
		}
	}
}

// send sends a request to the leader of its region, and returns the answer with the stored key at which the
// region ends. After a region error it pauses, and returns no answer.
func send(bo *tikv.Backoffer, client *txnkv.Client, q *gc.Request) (resp gc.Response, end []byte, err error) {
	key, err := memcomparable.DecodeKey(q.Key)
	if err != nil {
		return nil, nil, err
	}
	at, err := client.GetRegionCache().LocateKey(bo, key)
	if err != nil {
		return nil, nil, err
	}
	if len(at.EndKey) > 0 {
		if bytes.Compare(at.EndKey, key) <= 0 { // the client has read a boundary that is not a complete key
			return nil, nil, errors.Errorf("region %d ends within the versions of %v: the scheduler will merge it "+
				"with the next one", at.Region.GetID(), userdata.Key(key))
		}
		end = memcomparable.Encode(nil, at.EndKey)
	}
	res, err := client.SendReq(bo, tikvrpc.NewRequest(commandOf(q), q.Body), at.Region, tikv.ReadTimeoutMedium)
	if err != nil {
		return nil, nil, err
	}
	refused, err := res.GetRegionError()
	if err != nil {
		return nil, nil, err
	}
	if refused != nil {
		return nil, nil, bo.Backoff(tikv.BoRegionMiss(), errors.New(refused.String()))
	}
	resp, ok := res.Resp.(gc.Response)
	if !ok {
		return nil, nil, errors.Errorf("the store answers with a %T", res.Resp)
	}
	return resp, end, nil
}

func commandOf(q *gc.Request) tikvrpc.CmdType {
	switch q.Body.(type) {
	case *kvrpcpb.ScanLockRequest:
		return tikvrpc.CmdScanLock
	case *kvrpcpb.CheckTxnStatusRequest:
		return tikvrpc.CmdCheckTxnStatus
	case *kvrpcpb.CheckSecondaryLocksRequest:
		return tikvrpc.CmdCheckSecondaryLocks
	case *kvrpcpb.PessimisticRollbackRequest:
		return tikvrpc.CmdPessimisticRollback
	}
	return tikvrpc.CmdResolveLock
}
