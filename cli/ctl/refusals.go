package ctl

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// refusals records how the stores last refused a request of a command. The client repeats refused requests,
// and the command's error after a timeout names the reason.
type refusals struct {
	mu   sync.Mutex
	last refusedRequest
	// written is set when a write has taken effect, or may have.
	written bool
	// latest is the latest timestamp of the command, and since is the time when it was first seen.
	latest uint64
	since  time.Time
	// onFullDisk is called after each refusal because of a full disk. It may be nil.
	onFullDisk func()
}

type refusedRequest struct {
	kind     reflect.Type // of the request
	region   uint64
	why      string
	fullDisk bool
}

// refusalsKey is the key of a context's refusals.
type refusalsKey struct{}

// rememberRefusals returns a context in which notingEnv records refusals.
func rememberRefusals(ctx context.Context) context.Context {
	return context.WithValue(ctx, refusalsKey{}, new(refusals))
}

// withRefusals calls use with the refusals of ctx, if it has any, while it holds their mutex.
func withRefusals(ctx context.Context, use func(r *refusals)) {
	if r, ok := ctx.Value(refusalsKey{}).(*refusals); ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		use(r)
	}
}

// noteRefusal records the refusal of a request that the command sends without its client.
func noteRefusal(ctx context.Context, why error) {
	withRefusals(ctx, func(r *refusals) { r.last = refusedRequest{why: why.Error()} })
}

// noteWrite records that a write has taken effect, or may have.
func noteWrite(ctx context.Context) { withRefusals(ctx, func(r *refusals) { r.written = true }) }

// lastRefusal returns the reason for the last refusal within ctx, or "" if the request has succeeded since.
func lastRefusal(ctx context.Context) (why string) {
	withRefusals(ctx, func(r *refusals) { why = r.last.why })
	return why
}

// refusedByFullDisks reports whether the reason for the last refusal is a full disk.
func refusedByFullDisks(ctx context.Context) (full bool) {
	withRefusals(ctx, func(r *refusals) { full = r.last.fullDisk })
	return full
}

// wroteNothing reports whether the stores have refused each write within ctx.
func wroteNothing(ctx context.Context) (nothing bool) {
	withRefusals(ctx, func(r *refusals) { nothing = r.last.why != "" && !r.written })
	return nothing
}

// notingEnv records the refusals of a client's requests.
type notingEnv struct{ keyclient.Env }

// Timestamp implements keyclient.Env.
func (e notingEnv) Timestamp(ctx context.Context) (uint64, error) {
	ts, err := e.Env.Timestamp(ctx)
	withRefusals(ctx, func(r *refusals) { r.noteTimestamp(ts) })
	return ts, err
}

// Exchange implements keyclient.Env.
func (e notingEnv) Exchange(ctx context.Context, calls []keyclient.Call) {
	e.Env.Exchange(ctx, calls)
	withRefusals(ctx, func(r *refusals) {
		for _, call := range calls {
			if call.Response != nil {
				r.note(call.Request, call.Request.GetContext().GetRegionId(), call.Response, call.Response.GetRegionError())
			}
		}
	})
}

func (r *refusals) noteTimestamp(ts uint64) {
	if ts > r.latest {
		r.latest, r.since = ts, time.Now()
	}
}

// note records a refusal, and clears it when a request of the same kind succeeds in the same region. Other
// requests do not clear it: while a client waits for a lock, its requests for the status of the lock's
// transaction succeed.
func (r *refusals) note(request any, region uint64, response any, refused *errorpb.Error) {
	now := refusedRequest{reflect.TypeOf(request), region, r.refusalOf(response, refused), refused.GetDiskFull() != nil}
	if now.why != "" || now.kind == r.last.kind && now.region == r.last.region {
		r.last = now
	}
	if now.fullDisk && r.onFullDisk != nil {
		r.onFullDisk()
	}
}

// refusalOf returns the reason in a response, or "".
func (r *refusals) refusalOf(response any, refused *errorpb.Error) string {
	if refused != nil {
		return cmp.Or(refused.Message, refused.String())
	}
	for _, e := range keyErrors(response) {
		if l := e.GetLocked(); l != nil {
			// Only timestamps show a lock's age: this machine's clock may differ from the scheduler's.
			return describeLock(l, timestamp.Time(r.latest).Add(time.Since(r.since)))
		}
	}
	return ""
}

// keyErrors returns the errors in a transaction's response, whichever field its type has for them.
func keyErrors(response any) (all []*kvrpcpb.KeyError) {
	if r, ok := response.(*kvrpcpb.RawCoprocessorResponse); ok {
		var answer atomicpb.Response
		_ = answer.Decode(r.Data) // the client reports an answer that it cannot read
		return []*kvrpcpb.KeyError{answer.Refused}
	}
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

// describeLock names a lock's key, its owner, and the owner's age.
func describeLock(l *kvrpcpb.LockInfo, now time.Time) string {
	began := timestamp.Time(l.LockVersion)
	return fmt.Sprintf("key '%s' is locked by transaction %d, which began %s ago and has the primary key '%s'",
		form.Auto.Show(l.Key), l.LockVersion, brief(max(0, now.Sub(began))), form.Auto.Show(l.PrimaryLock))
}
