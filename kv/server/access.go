package server

import (
	"context"
	stderrors "errors"
	"net/http"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/receipt"
	"github.com/shoal-kv/shoal/rpc"
)

// Access determines who may do what. The zero value allows everything.
type Access struct {
	// Security names the sender of a request.
	Security rpc.Security
	// Rules returns the present rules, or nil if nothing is checked. It is called for every request.
	Rules func() *access.Rules
	// Refusals counts the requests that no grant allows.
	Refusals *access.Refusals
	// Trail records them, too, and the requests that copy, load or delete whole ranges. It may be nil.
	Trail  *audit.Trail
	Logger *zap.Logger
}

// rules returns the present rules, or nil if nothing is checked.
func (a *Access) rules() *access.Rules {
	if a.Rules == nil {
		return nil
	}
	return a.Rules()
}

// rightsOf returns the rights of a request's sender, or nil if it may do everything.
func (a *Access) rightsOf(ctx context.Context) *access.Rights {
	rules := a.rules()
	if rules == nil {
		return nil
	}
	return rightsIn(rules, a.Security.CallerOf(ctx))
}

func rightsIn(rules *access.Rules, c rpc.Caller) *access.Rights {
	if c.Member {
		return nil
	}
	if rights := rules.Of(c.Name); !rights.Admin() {
		return rights
	}
	return nil
}

// judge counts a request that no grant allows. It returns the error only if the rules are enforced.
func (a *Access) judge(err error) error {
	var denied *access.DeniedError
	if !stderrors.As(err, &denied) {
		return err
	}
	rules := a.rules()
	if rules == nil {
		return nil // they were removed a moment ago
	}
	a.denied(rpc.Origin{Caller: rpc.Caller{Name: denied.Certificate}}, denied, rules.Enforced)
	if !rules.Enforced {
		return nil
	}
	return err
}

// denied counts and records a request that no grant allows.
func (a *Access) denied(from rpc.Origin, denied *access.DeniedError, enforced bool) {
	a.Trail.Refuse(from, denied.May, audit.OutcomeOf(enforced))
	a.note(denied, false, enforced)
}

func (a *Access) note(denied *access.DeniedError, asMember, refused bool) {
	if a.Refusals != nil && a.Refusals.Note(denied, asMember, time.Now()) {
		a.Logger.Warn("no grant allows a request", zap.String("certificate", denied.Certificate),
			zap.String("may not", denied.May), zap.Bool("refused", refused))
	}
}

// sentByMembers are the commands that stores and schedulers also send: to read as a follower, and for gc.
var sentByMembers = map[method]bool{
	kvScan: true, kvScanLock: true, kvCheckTxnStatus: true, kvCheckSecondaryLocks: true, kvPessimisticRollback: true,
	kvResolveLock: true,
}

// mayBeOfMember reports whether stores or schedulers send such a request. The sweeper of leases runs in the
// scheduler, and sends ordinary reads and commits.
func (r *received) mayBeOfMember() bool {
	return sentByMembers[r.of] || receipt.OfSweeper(r.req.GetContext().GetRequestSource())
}

// rightsFor is rightsIn for the sender of a command. If only clients send such commands, it records a sender
// with the certificate of the cluster's members.
func (a *Access) rightsFor(rules *access.Rules, c rpc.Caller, onlyClients bool) *access.Rights {
	if onlyClients && c.Member && c.Name != "" && !rules.Enforced {
		a.note(&access.DeniedError{Certificate: c.Name, May: "be the certificate of a client: stores or schedulers have it"}, true,
			false)
	}
	return rightsIn(rules, c)
}

// check is the guard of all gRPC requests (methodRules).
func (a *Access) check(ctx context.Context, method string, _ any) error {
	rules, restricted := a.rules(), a.Security.RestrictsMembers()
	if rules == nil && !restricted {
		return nil
	}
	rule := methodRules[method].callers()
	if rule == byKeys || rule == anyone {
		return nil
	}
	c := a.Security.CallerOf(ctx)
	switch {
	case c.Member:
		return nil
	case rule == membersOnly && (restricted || rules.Enforced):
		a.Trail.Refuse(a.Security.OriginOf(ctx), "act as a member at "+method, audit.Refused)
		return rpc.NotMember(c, method)
	case rule == membersOnly:
		a.Trail.Refuse(a.Security.OriginOf(ctx), "act as a member at "+method, audit.Served)
		a.note(&access.DeniedError{Certificate: c.Name, May: "send what only stores and schedulers send"}, true, false)
		return nil
	case rules == nil:
		return nil
	}
	var denied *access.DeniedError
	if stderrors.As(rules.Of(c.Name).CheckAdmin("call "+method), &denied) {
		a.denied(a.Security.OriginOf(ctx), denied, rules.Enforced)
		if rules.Enforced {
			return status.Error(codes.PermissionDenied, denied.Error())
		}
	}
	return nil
}

// mayLoseGrant reports whether a change of the grants can forbid a stream that is open. Streams with keys
// check these themselves.
func (a *Access) mayLoseGrant(ctx context.Context, method string) bool {
	rule := methodRules[method].callers()
	return rule != byKeys && rule != anyone && !a.Security.CallerOf(ctx).Member
}

// GuardHTTP returns a handler that refuses the requests that their senders may not make.
func (a *Access) GuardHTTP(classes audit.Classes, h http.Handler) http.Handler {
	return audit.Guard{
		Classes: classes, Security: a.Security,
		Rules:  func(context.Context) (*access.Rules, error) { return a.rules(), nil },
		Denied: a.denied,
		Refuse: func(w http.ResponseWriter, code int, err error) { http.Error(w, err.Error(), code) },
	}.Handler(h)
}

// recordedCalls returns the interceptors that record the methods with the flag routine.
func (a *Access) recordedCalls() audit.Calls {
	return audit.Calls{Trail: a.Trail, Class: func(method string, _ any) audit.Class {
		if methodRules[method]&routine != 0 {
			return audit.Routine
		}
		return ""
	}}
}

// recordRangeDeletion records a command that deletes a range. Interceptors cannot, because they do not see
// the commands of a stream. The command must be rejected after an error.
func (a *Access) recordRangeDeletion(ctx context.Context, r *received) error {
	name := "/tikvpb.Tikv/RawDeleteRange"
	if r.of == kvDeleteRange {
		name = "/tikvpb.Tikv/KvDeleteRange"
	}
	if err := a.Trail.Routine(ctx, name, r.req); err != nil {
		return &request.InvalidError{Reason: status.Convert(err).Message()}
	}
	return nil
}
