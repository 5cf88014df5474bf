package ctl

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/internal/form"
)

// refusals records how the stores last refused a request of a command. The client library repeats refused
// requests, and its error after a timeout does not contain the reason.
type refusals struct {
	mu   sync.Mutex
	last refusedRequest
	// written is set when a write has taken effect, or may have.
	written bool
	// latest is the latest timestamp in a request, and since is the time when the first request with it was
	// sent.
	latest uint64
	since  time.Time
}

type refusedRequest struct {
	kind   tikvrpc.CmdType
	region uint64
	why    string
}

// refusalsKey is the key of a context's refusals.
type refusalsKey struct{}

// rememberRefusals returns a context for requests of the client library.
func rememberRefusals(ctx context.Context) context.Context {
	r := new(refusals)
	return context.WithValue(interceptor.WithRPCInterceptor(ctx, r), refusalsKey{}, r)
}

// noteRefusal records the refusal of a request that the command sends without the client library.
func noteRefusal(ctx context.Context, why error) {
	if r, ok := ctx.Value(refusalsKey{}).(*refusals); ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.last = refusedRequest{why: why.Error()}
	}
}

// lastRefusal returns the reason for the last refusal within ctx, or "" if the request has succeeded since.
func lastRefusal(ctx context.Context) string {
	r, ok := ctx.Value(refusalsKey{}).(*refusals)
	if !ok {
		return ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last.why
}

// wroteNothing reports whether the stores have refused each write within ctx.
func wroteNothing(ctx context.Context) bool {
	r, ok := ctx.Value(refusalsKey{}).(*refusals)
	if !ok {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last.why != "" && !r.written
}

var _ interceptor.RPCInterceptor = (*refusals)(nil)

// Name implements interceptor.RPCInterceptor.
func (r *refusals) Name() string { return "refusals" }

// Wrap implements interceptor.RPCInterceptor.
func (r *refusals) Wrap(next interceptor.RPCInterceptorFunc) interceptor.RPCInterceptorFunc {
	return func(target string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
		r.noteTimestamp(timestampOf(req.Req))
		res, err := next(target, req)
		r.note(req, res, err)
		return res, err
	}
}

func (r *refusals) noteTimestamp(ts uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ts > r.latest {
		r.latest, r.since = ts, time.Now()
	}
}

// note records a refusal, and clears it when a request of the same kind succeeds in the same region. Other
// requests do not clear it: while a client waits for a lock, its requests for the status of the lock's
// transaction succeed.
func (r *refusals) note(req *tikvrpc.Request, res *tikvrpc.Response, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := refusedRequest{kind: req.Type, region: req.RegionId}
	unknown := err != nil
	if err == nil {
		now.why = r.refusalOf(res)
		refused, _ := res.GetRegionError() // fails only for responses that have none
		unknown = refused.GetStaleCommand() != nil
	}
	// A transaction of ctl takes effect with its commit request.
	if now.kind == tikvrpc.CmdCommit || now.kind == rawclient.Request {
		r.written = r.written || unknown || now.why == ""
	}
	if err == nil && (now.why != "" || now.kind == r.last.kind && now.region == r.last.region) {
		r.last = now
	}
}

// refusalOf returns the reason in a response, or "".
func (r *refusals) refusalOf(res *tikvrpc.Response) string {
	if refused, err := res.GetRegionError(); err == nil && refused != nil {
		if refused.Message != "" {
			return refused.Message
		}
		return refused.String()
	}
	for _, e := range keyErrors(res.Resp) {
		if l := e.GetLocked(); l != nil {
			// Only timestamps show a lock's age: this machine's clock may differ from the scheduler's.
			return describeLock(l, oracle.GetTimeFromTS(r.latest).Add(time.Since(r.since)))
		}
	}
	return ""
}

// keyErrors returns the errors in a transaction's response, whichever field its type has for them.
func keyErrors(response any) (all []*kvrpcpb.KeyError) {
	if r, ok := response.(interface{ GetErrors() []*kvrpcpb.KeyError }); ok {
		all = r.GetErrors()
	}
	if r, ok := response.(interface{ GetError() *kvrpcpb.KeyError }); ok {
		all = append(all, r.GetError())
	}
	if r, ok := response.(interface{ GetPairs() []*kvrpcpb.KvPair }); ok {
		for _, p := range r.GetPairs() {
			all = append(all, p.GetError())
		}
	}
	return all
}

// timestampOf returns the timestamp of a transaction's request, or 0.
func timestampOf(request any) uint64 {
	switch r := request.(type) {
	case interface{ GetStartVersion() uint64 }:
		return r.GetStartVersion()
	case interface{ GetVersion() uint64 }:
		return r.GetVersion()
	}
	return 0
}

// describeLock names a lock's key, its owner, and the owner's age.
func describeLock(l *kvrpcpb.LockInfo, now time.Time) string {
	began := oracle.GetTimeFromTS(l.LockVersion)
	return fmt.Sprintf("key '%s' is locked by transaction %d, which began %s ago and has the primary key '%s'",
		form.Escaped.Show(l.Key), l.LockVersion, brief(max(0, now.Sub(began))), form.Escaped.Show(l.PrimaryLock))
}
