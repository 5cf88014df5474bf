package node

import (
	"sync"
	"sync/atomic"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// grants are the rules by which the store decides who may do what, and the revoked keys. They are also on its
// own disk, so that a restart never makes the store serve more than before, whatever it can learn from a
// scheduler.
type grants struct {
	rules    atomic.Pointer[access.Rules] // nil if nothing is checked
	refusals access.Refusals
	trail    *audit.Trail
	// fingerprint is that of the recorded grants, a string.
	fingerprint atomic.Value

	mu sync.Mutex // guards the record
	// recorded is the encoded record; empty if the cluster has no grants.
	recorded string
}

// encodeAccess returns the part of the scheduler's answer that determines the rules; empty without grants.
func encodeAccess(c *registration.Cluster) string {
	if c.Access == nil {
		return ""
	}
	return registration.Encode(registration.Cluster{Access: c.Access, Data: c.Data, Keyspaces: c.Keyspaces})
}

// loadAccess reads the recorded rules before the store serves.
func (n *Node) loadAccess() error {
	c, err := n.engines.directory().Access()
	if err != nil {
		return err
	}
	n.grants.recorded = encodeAccess(&c)
	n.followAccess(&c)
	n.grants.fingerprint.Store(c.Access.Fingerprint())
	return nil
}

// hearAccess uses and records the rules in an answer of the scheduler.
func (n *Node) hearAccess(c *registration.Cluster) {
	g := &n.grants
	g.mu.Lock()
	defer g.mu.Unlock()
	text := encodeAccess(c)
	if text == g.recorded {
		return
	}
	n.followAccess(c)
	if err := n.engines.directory().SetAccess(text); err != nil {
		n.engines.fault.report(err)
		return
	}
	g.recorded = text
	g.fingerprint.Store(c.Access.Fingerprint())
}

// followAccess makes the grants and the revoked keys of a record or an answer hold.
func (n *Node) followAccess(c *registration.Cluster) {
	n.grants.rules.Store(c.AccessRules())
	var revoked []string
	if c.Access != nil {
		revoked = c.Access.RevokedKeys
	}
	n.identity.security.Revoke(revoked)
}

// access returns what the gRPC server and the status server need to check requests.
func (n *Node) access() server.Access {
	return server.Access{
		Security: n.identity.security, Rules: n.grants.rules.Load, Refusals: &n.grants.refusals, Trail: n.grants.trail,
		Logger: n.logger,
	}
}

// WithSecurity makes the node share the Security of its connection to the scheduler, so that revoked keys
// hold for that connection, too.
func WithSecurity(s rpc.Security) Option { return func(n *Node) { n.identity.security = s } }

// secure reads the certificates, and begins the audit trail.
func (n *Node) secure() (err error) {
	if !n.identity.security.Enabled() {
		if n.identity.security, err = rpc.NewSecurity(n.cfg.Security.Files(), n.logger); err != nil {
			return err
		}
	}
	o := audit.Options{
		Required: n.cfg.Audit.Required, Redaction: n.cfg.Security.RedactInfoLog, Security: n.identity.security,
		Logger: n.logger,
	}
	if n.cfg.Storage.Engine != config.EngineMem {
		o.DataDir = n.cfg.Storage.DataDir
	}
	n.grants.trail = audit.New(o)
	return nil
}

// safeguards describes how the store is protected.
func (n *Node) safeguards() *registration.Safeguards {
	s := n.identity.security
	problem, _ := n.startProblem.Load().(string)
	return &registration.Safeguards{
		Keys: s.Keys(), NameKinds: s.NameKinds(), ListsMembers: s.RestrictsMembers(),
		Redacts: n.cfg.Security.RedactInfoLog == log.HideData, Profiling: n.cfg.Server.EnablePprof,
		AuditFails: n.grants.trail.Fails(), LogBlocked: n.recentLog.Blocked(), StartProblem: problem,
	}
}
