package server

import (
	"context"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/pdpb"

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
	case rule&change != 0, meta.WritesOwnKeys(req):
		return audit.Change
	case rule&routine != 0:
		return audit.Routine
	}
	return ""
}
