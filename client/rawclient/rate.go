package rawclient

import (
	"context"
	"fmt"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"github.com/shoal-kv/shoal/internal/wait"
)

// aboveRate matches a store's refusal because of a keyspace's rate. A final one names the keyspace's debt.
var aboveRate = regexp.MustCompile(`keyspace \\?"[^"]*" is above its limit of (?:.*? for another (\w+))?`)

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
		var debt time.Duration
		if match := aboveRate.FindStringSubmatch(err.Error()); match != nil {
			debt, _ = time.ParseDuration(match[1]) // a temporary refusal names none
		} else if !refused.Load() {
			return err
		}
		pause += max(debt, time.Second)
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
				refused.Store(aboveRate.MatchString(reason.GetMessage()))
			}
			return res, err
		}
	})
}
