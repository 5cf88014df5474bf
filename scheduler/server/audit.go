package server

import (
	"bytes"
	"context"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

func (s *Server) newTrail() *audit.Trail {
	return audit.New(audit.Options{
		DataDir: s.cfg.DataDir, Required: s.cfg.AuditRequired, Redaction: s.cfg.RedactInfoLog, Security: s.security,
		Logger: s.log,
	})
}

// startMember starts the member, and records a start that changes the group.
func (s *Server) startMember(ctx context.Context, cfg meta.Config) (node *meta.Member, err error) {
	start := func() (err error) {
		node, err = meta.Start(ctx, cfg)
		return err
	}
	if cfg.Recovered != nil {
		if err := files.MakeDir(cfg.DataDir, 0o700); err != nil {
			return nil, errors.WithStack(err)
		}
		err = s.trail.Start(audit.Recover, start)
		return node, err
	}
	if err := start(); err != nil {
		return nil, err
	}
	// These settings act only once, so only the start shows whether they have changed anything.
	done := func() error { return nil }
	if node.Forced() {
		err = s.trail.Start(audit.Force, done)
	} else if node.Joined() {
		err = s.trail.Start(audit.Join, done)
	}
	if err != nil {
		s.revoked.close() // it reads from the member
		node.Close()
		return nil, err
	}
	return node, nil
}

// safeguards describes how this scheduler is protected.
func (s *Server) safeguards() *registration.Safeguards {
	problem, _ := s.startProblem.Load().(string)
	return &registration.Safeguards{
		Keys: s.security.Keys(), NameKinds: s.security.NameKinds(), ListsMembers: s.security.RestrictsMembers(),
		Redacts: s.cfg.RedactInfoLog == log.HideData, Profiling: s.cfg.EnablePprof,
		AuditFails: s.trail.Fails(), LogBlocked: s.cfg.RecentLog.Blocked(), StartProblem: problem,
	}
}

// recordedCalls returns the interceptors that record gRPC requests.
func (s *Server) recordedCalls() audit.Calls {
	return audit.Calls{Trail: s.trail, Class: classOf, Rejection: func(answer any) string {
		if a, ok := answer.(interface{ GetHeader() *pdpb.ResponseHeader }); ok && a.GetHeader().GetError() != nil {
			return a.GetHeader().GetError().GetType().String() + ": " + a.GetHeader().GetError().GetMessage()
		}
		return ""
	}}
}

// classOf returns how the audit trail records a gRPC request.
func classOf(method string, req any) audit.Class {
	switch rule := methodRules[method]; {
	case rule&change != 0, writesOwnKeys(req):
		return audit.Change
	case rule&routine != 0:
		return audit.Routine
	}
	return ""
}

// writesOwnKeys reports whether a request to etcd may change the scheduler's own records, such as the grants.
// Other programs' writes to etcd are ordinary ones.
func writesOwnKeys(req any) bool {
	overlaps := func(key, end []byte) bool {
		const first, last = "/pd/", "/pd0"
		if len(end) == 0 {
			return bytes.HasPrefix(key, []byte(first))
		}
		return string(key) < last && (string(end) > first || string(end) == "\x00") // the latter means no end
	}
	inOp := func(op *etcdserverpb.RequestOp) bool {
		return writesOwnKeys(op.GetRequestPut()) || writesOwnKeys(op.GetRequestDeleteRange()) ||
			writesOwnKeys(op.GetRequestTxn())
	}
	switch r := req.(type) {
	case *etcdserverpb.PutRequest:
		return overlaps(r.GetKey(), nil)
	case *meta_storagepb.PutRequest:
		return overlaps(r.GetKey(), nil)
	case *etcdserverpb.DeleteRangeRequest:
		return overlaps(r.GetKey(), r.GetRangeEnd())
	case *meta_storagepb.DeleteRequest:
		return overlaps(r.GetKey(), r.GetRangeEnd())
	case *v3lockpb.UnlockRequest: // it deletes any key
		return overlaps(r.GetKey(), nil)
	case *v3lockpb.LockRequest:
		return overlaps([]byte(string(r.GetName())+"/"), nil)
	case *v3electionpb.CampaignRequest:
		return overlaps([]byte(string(r.GetName())+"/"), nil)
	case *v3electionpb.ProclaimRequest:
		return overlaps(r.GetLeader().GetKey(), nil)
	case *v3electionpb.ResignRequest:
		return overlaps(r.GetLeader().GetKey(), nil)
	case *etcdserverpb.TxnRequest:
		return slices.ContainsFunc(r.GetSuccess(), inOp) || slices.ContainsFunc(r.GetFailure(), inOp)
	}
	return false
}
