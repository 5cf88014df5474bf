package rawclient

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
)

// AtRate repeats a read or a transaction for as long as it fails because its keyspace is above a rate, or
// until ctx ends. To repeat the attempt must do no harm. It is not for a batch of raw keys: stores do not
// admit that as a whole, so each attempt could spend the rate on the same part.
//
// The pauses add up. A commit that one store refuses may cause a debt in another one, and with equal pauses
// the two could refuse it in turn endlessly.
func AtRate(ctx context.Context, attempt func(context.Context) error) error {
	for pause := time.Duration(0); ; {
		var refused atomic.Bool
		err := attempt(interceptor.WithRPCInterceptor(ctx, watchRate(&refused)))
		if err == nil || ctx.Err() != nil {
			return err
		}
		if errcode.OfAny(err) != errcode.Throttled && !refused.Load() {
			return err
		}
		pause += max(errcode.Debt(err.Error()), time.Second)
		if !wait.Sleep(ctx, pause) {
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// watchRate notes whether the latest answer is a temporary refusal because of a rate. The client's error
// omits that reason when its time is used up. The rollback after a failed commit does not count.
func watchRate(refused *atomic.Bool) interceptor.RPCInterceptor {
	return interceptor.NewRPCInterceptor("rates", func(next interceptor.RPCInterceptorFunc) interceptor.RPCInterceptorFunc {
		return func(target string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
			res, err := next(target, req)
			if err == nil && req.Type != tikvrpc.CmdBatchRollback {
				reason, _ := res.GetRegionError() // fails only for responses that have none
				refused.Store(reason != nil && errcode.OfText(reason.Message) == errcode.Throttled)
			}
			return res, err
		}
	})
}
