package kvclient

import (
	"cmp"
	"context"
	stderrors "errors"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/config/retry"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// backoffLimit is the time in ms that a request may spend on pauses. Its context usually ends sooner.
const backoffLimit = 60_000

// send sends a request to the region of a key, and repeats it after temporary errors. With before, it is the
// region that contains the keys just before this key.
func (c *Client) send(ctx context.Context, key []byte, before bool, build func(*tikv.KeyLocation) *tikvrpc.Request,
) (response any, at *tikv.KeyLocation, err error) {
	pauses := retry.NewBackofferWithVars(ctx, backoffLimit, nil)
	sender := tikv.NewRegionRequestSender(c.regions, c.stores, oracle.NoopReadTSValidator{})
	locate := c.regions.LocateKey
	if before {
		locate = c.regions.LocateEndKey
	}
	for {
		if at, err = locate(pauses, key); err != nil {
			return nil, nil, err
		}
		res, _, err := sender.SendReq(pauses, build(at), at.Region, tikv.ReadTimeoutShort)
		if err != nil {
			return nil, nil, err
		}
		refused, err := res.GetRegionError()
		if err != nil || refused == nil {
			return res.Resp, at, err
		}
		if err := pauses.Backoff(retry.BoRegionMiss, errors.New(refused.String())); err != nil {
			return nil, nil, err
		}
	}
}

// call is send for a request about one key, with a response of type R.
func call[R any](ctx context.Context, c *Client, key []byte, kind tikvrpc.CmdType, body any) (*R, error) {
	res, _, err := c.send(ctx, key, false, func(*tikv.KeyLocation) *tikvrpc.Request {
		return tikvrpc.NewRequest(kind, body)
	})
	if err != nil {
		return nil, err
	}
	if failed, ok := res.(interface{ GetError() string }); ok && failed.GetError() != "" {
		return nil, errors.New(failed.GetError())
	}
	if typed, ok := res.(*R); ok {
		return typed, nil
	}
	return nil, errors.Errorf("the store answers %v with a %T", kind, res)
}

// trace records what TiKV's client does not report. It repeats requests by itself, and returns only the last
// error. If it gets no answer to a write, and then a refusal or the end of the context, the write may still
// have been applied.
type trace struct {
	mu sync.Mutex
	// doubt is set once a request that can take effect has had no definite answer.
	doubt bool
	// refusal is the last region error.
	refusal *errorpb.Error
}

type traceKey struct{}

func withTrace(ctx context.Context) (context.Context, *trace) {
	t := new(trace)
	return context.WithValue(ctx, traceKey{}, t), t
}

// beginWrite is withTrace with a context that keeps the deadline of ctx, and that the caller of the request
// cannot cancel. A write that is cancelled has an unknown outcome, and may leave locks.
func beginWrite(ctx context.Context) (_ context.Context, _ *trace, cancel func()) {
	deadline, limited := ctx.Deadline()
	ctx, t := withTrace(context.WithoutCancel(ctx))
	if !limited {
		return ctx, t, func() {}
	}
	ctx, cancel = context.WithDeadline(ctx, deadline)
	return ctx, t, cancel
}

func (t *trace) inDoubt() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.doubt
}

// explain classifies an error of TiKV's client, and adds the reason for which the stores have refused the
// request.
func (t *trace) explain(err error) error {
	if _, ok := stderrors.AsType[*Error](err); ok || err == nil || codeOfText(err.Error()) != Unavailable {
		return classify(err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.refusal.GetDiskFull() != nil {
		return Errorf(Full, "the stores have no space for more data: delete keys, or add a store")
	}
	if t.refusal == nil {
		return Errorf(Unavailable, "the cluster has not answered in time (%v): try again; `shoal ctl health` shows its state",
			err)
	}
	return classify(errors.Errorf("the stores have refused the request until its time limit (%s): try again; "+
		"`shoal ctl health` shows their state", cmp.Or(t.refusal.Message, t.refusal.String())))
}

// readsAtOnce limits the reads of each kind that wait for one region, because the size of an answer is
// unknown until it has arrived. When a value of 8 MiB changes, its 10,000 long polls would otherwise ask for
// 80 GiB at once. Each number allows 32 values, if scans and batches are in their first step. Half as many
// again may wait for all regions of a store, so a region that hangs leaves turns to the others.
var readsAtOnce = map[tikvrpc.CmdType]int{
	tikvrpc.CmdGet: 32, tikvrpc.CmdRawGet: 32,
	tikvrpc.CmdBatchGet: 32 / firstStep, tikvrpc.CmdScan: 32 / firstStep, tikvrpc.CmdRawScan: 32 / firstStep,
}

// readLine names the reads that take turns. A store that hangs must not delay the reads at other stores, and
// a region without a leader must not delay stale reads.
type readLine struct {
	store string
	// region is 0 in the line for the whole store.
	region uint64
	kind   tikvrpc.CmdType
	stale  bool
}

// connections are those to the stores. They apply readsAtOnce, and fill the trace in a request's context.
type connections struct {
	tikv.Client
	reads queue[readLine]
}

// SendRequest implements tikv.Client.
func (c *connections) SendRequest(ctx context.Context, addr string, req *tikvrpc.Request, timeout time.Duration,
) (*tikvrpc.Response, error) {
	if source, ok := ctx.Value(sourceKey{}).(string); ok {
		req.RequestSource = source
	}
	if width := readsAtOnce[req.Type]; width > 0 {
		release, err := c.reads.take(ctx, readLine{addr, req.RegionId, req.Type, req.StaleRead}, width)
		if err != nil {
			return nil, err
		}
		defer release()
		if release, err = c.reads.take(ctx, readLine{addr, 0, req.Type, req.StaleRead}, width*3/2); err != nil {
			return nil, err
		}
		defer release()
	}
	t, ok := ctx.Value(traceKey{}).(*trace)
	if !ok {
		return c.Client.SendRequest(ctx, addr, req, timeout)
	}
	if err := ctx.Err(); err != nil { // the request is not sent, so it leaves no doubt
		return nil, err
	}
	res, err := c.Client.SendRequest(ctx, addr, req, timeout)
	t.note(req, res, err)
	return res, err
}

// note records the result of sending a request once.
func (t *trace) note(req *tikvrpc.Request, res *tikvrpc.Response, err error) {
	var refused *errorpb.Error
	unknown := err != nil
	if !unknown {
		refused, _ = res.GetRegionError() // it fails only for responses that have none
		// A store reports its own doubt about a swap as text, so that no client repeats it.
		swap, _ := res.Resp.(*kvrpcpb.RawCASResponse)
		unknown = refused.GetStaleCommand() != nil || swap.GetError() != "" && codeOfText(swap.Error) == Unavailable
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.doubt = t.doubt || unknown && takesEffect(req)
	t.refusal = cmp.Or(refused, t.refusal)
}

// takesEffect reports whether a request can change what readers see.
func takesEffect(req *tikvrpc.Request) bool {
	switch body := req.Req.(type) {
	case *kvrpcpb.PrewriteRequest:
		return body.TryOnePc
	case *kvrpcpb.CommitRequest, *kvrpcpb.RawPutRequest, *kvrpcpb.RawDeleteRequest, *kvrpcpb.RawCASRequest:
		return true
	}
	return false
}
