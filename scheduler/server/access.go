package server

import (
	"context"
	"encoding/json"
	stderrors "errors"
	"net/http"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/httpapi"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

// table returns the grants. Each member reads them from its own etcd, because the members that do not lead
// serve requests, too.
func (s *Server) table(ctx context.Context) (t access.Table, err error) {
	node, err := s.running()
	if err != nil {
		return t, err
	}
	return readTable(ctx, node.ReadLocal)
}

func readTable(ctx context.Context, read meta.LocalReader) (t access.Table, err error) {
	value, err := read(ctx, machine.AccessKey)
	if err == nil && len(value) > 0 {
		err = json.Unmarshal(value, &t)
	}
	if err != nil {
		return t, status.Errorf(codes.Unavailable, "the grants of certificates cannot be read: %v", err)
	}
	return t, nil
}

// judge counts a request that no grant allows. It returns the error only if the grants are enforced.
func (s *Server) judge(ctx context.Context, t access.Table, err error) error {
	var denied *access.DeniedError
	if !stderrors.As(err, &denied) {
		return err
	}
	s.denied(s.security.OriginOf(ctx), denied, t.Mode == access.Enforced)
	if t.Mode != access.Enforced {
		return nil
	}
	return err
}

// denied counts and records a request that no grant allows.
func (s *Server) denied(from rpc.Origin, denied *access.DeniedError, enforced bool) {
	s.trail.Refuse(from, denied.May, audit.OutcomeOf(enforced))
	if s.refusals.Note(denied, false, time.Now()) {
		s.log.Warn("no grant allows a request", zap.String("certificate", denied.Certificate), zap.String("may not", denied.May),
			zap.Bool("refused", enforced))
	}
}

// notMember records and refuses a request that only members may send.
func (s *Server) notMember(from rpc.Origin, what string) error {
	s.trail.Refuse(from, "act as a member at "+what, audit.Refused)
	return rpc.NotMember(from.Caller, what)
}

// checkCaller is the guard of all gRPC requests (methodRules).
func (s *Server) checkCaller(ctx context.Context, method string, req any) error {
	if !s.security.Enabled() {
		return nil
	}
	rule, c := methodRules[method].callers(), s.security.CallerOf(ctx)
	open := rule == anyone || readsSafePoint(req)
	if c.Member || open && (c.Name != "" || strings.HasPrefix(method, healthService)) {
		return nil
	}
	if rule == membersOnly && s.security.RestrictsMembers() {
		return s.notMember(s.security.OriginOf(ctx), method)
	}
	t, err := s.table(ctx)
	if err != nil || t.Mode == access.Open {
		return err
	}
	if rule == membersOnly && t.Mode == access.Enforced {
		return s.notMember(s.security.OriginOf(ctx), method)
	}
	if c.Name == "" { // no grant can name it, so its client fails at its start
		err = &access.DeniedError{May: "use this cluster"}
	} else {
		err = t.Rules(nil).Of(c.Name).CheckAdmin("call " + method)
	}
	if method != setBarrier || !rpc.IsOptional(ctx) {
		err = s.judge(ctx, t, err)
	}
	if err != nil && t.Mode == access.Enforced {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	return nil
}

// setBarrier is the method that watchers and long reads try, although they do not need it. A record of its
// refusal would lead an administrator to give each reader the right admin.
const setBarrier = "/pdpb.PD/UpdateServiceGCSafePoint"

// mayLoseGrant reports whether a change of the grants can forbid a stream that is open.
func (s *Server) mayLoseGrant(ctx context.Context, method string) bool {
	c := s.security.CallerOf(ctx)
	return !c.Member && (methodRules[method].callers() != anyone || c.Name == "")
}

// healthService begins the methods that report whether a scheduler serves.
const healthService = "/grpc.health.v1.Health/"

// safePointKey is the end of the etcd key at which clients of transactions look for the txn safe point. If
// that were refused, they would repeat it for 20 seconds.
const safePointKey = "/tidb/store/gcworker/saved_safe_point"

func readsSafePoint(req any) bool {
	r, ok := req.(*etcdserverpb.RangeRequest)
	return ok && len(r.RangeEnd) == 0 && strings.HasSuffix(string(r.Key), safePointKey)
}

// guardPages rejects the HTTP requests that no grant allows (httpapi.Classes).
func (s *Server) guardPages(h http.Handler) http.Handler {
	return audit.Guard{
		Classes: httpapi.Classes(), Security: s.security, Denied: s.denied, Refuse: writeRefusal,
		Rules: func(ctx context.Context) (*access.Rules, error) {
			t, err := s.table(ctx)
			return t.Rules(nil), err
		},
	}.Handler(h)
}

// guardPeers rejects what other processes than members send to the port for members, which could write any
// data. The port serves while the member starts and waits for its group, which may take long. read then
// returns the grants that the member had when it stopped.
func (s *Server) guardPeers(h http.Handler, read meta.LocalReader) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c := s.security.HTTPCaller(r); !c.Member {
			t, err := readTable(r.Context(), read)
			if s.security.RestrictsMembers() || t.Mode == access.Enforced {
				writeRefusal(w, http.StatusForbidden, s.notMember(s.security.HTTPOrigin(r), "this port"))
				return
			}
			if err != nil {
				writeRefusal(w, http.StatusServiceUnavailable, err)
				return
			}
		}
		h.ServeHTTP(w, r)
	})
}

// writeRefusal answers in PD's form, a JSON string.
func writeRefusal(w http.ResponseWriter, code int, err error) {
	w.Header().Set("Content-Type", "application/json; charset=UTF-8")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(status.Convert(err).Message()) // the client may have disconnected
}

// checkKeyspace returns an error unless the client may open a keyspace, which is nil if it does not exist.
func (s *Server) checkKeyspace(ctx context.Context, k *keyspacepb.KeyspaceMeta, asked string) error {
	c := s.security.CallerOf(ctx)
	if c.Member {
		return nil
	}
	t, err := s.table(ctx)
	switch {
	case err != nil || t.Mode == access.Open || k != nil && t.Opens(c.Name, k.Name):
		return err
	case k == nil && (t.Mode != access.Enforced || t.Rules(nil).Of(c.Name).CheckMonitor("") == nil):
		return nil // the caller may list the keyspaces
	}
	return s.judge(ctx, t, &access.DeniedError{Certificate: c.Name, May: "open keyspace " + asked})
}
