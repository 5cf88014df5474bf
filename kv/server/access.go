package server

import (
	"context"
	stderrors "errors"
	"net/http"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/access"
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
	Logger   *zap.Logger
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
	a.note(denied, false, rules.Enforced)
	if !rules.Enforced {
		return nil
	}
	return err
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
	rule := methodRules[method]
	if rule == byKeys || rule == anyone {
		return nil
	}
	c := a.Security.CallerOf(ctx)
	switch {
	case c.Member:
		return nil
	case rule == membersOnly && (restricted || rules.Enforced):
		return rpc.NotMember(c, method)
	case rule == membersOnly:
		a.note(&access.DeniedError{Certificate: c.Name, May: "send what only stores and schedulers send"}, true, false)
		return nil
	case rules == nil:
		return nil
	}
	if err := a.judge(rules.Of(c.Name).CheckAdmin("call " + method)); err != nil {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	return nil
}

// mayLoseGrant reports whether a change of the grants can forbid a stream that is open. Streams with keys
// check these themselves.
func (a *Access) mayLoseGrant(ctx context.Context, method string) bool {
	rule := methodRules[method]
	return rule != byKeys && rule != anyone && !a.Security.CallerOf(ctx).Member
}

// CheckHTTP returns an error unless the sender of a request to the status server is an admin.
func (a *Access) CheckHTTP(r *http.Request) error {
	rules := a.rules()
	if rules == nil {
		return nil
	}
	if rights := rightsIn(rules, a.Security.HTTPCaller(r)); rights != nil {
		return a.judge(rights.CheckAdmin("request the status pages of a store")) // no path: heartbeats carry this
	}
	return nil
}
