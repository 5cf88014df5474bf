package node

import (
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/registration"
)

// grants are the rules by which the store decides who may do what. They are also on its own disk, so that a
// restart never makes the store serve more than before, whatever it can learn from a scheduler.
type grants struct {
	rules    atomic.Pointer[access.Rules] // nil if nothing is checked
	refusals access.Refusals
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
	n.grants.rules.Store(c.AccessRules())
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
	g.rules.Store(c.AccessRules())
	if err := n.engines.directory().SetAccess(text); err != nil {
		n.engines.fault.report(err)
		return
	}
	g.recorded = text
	g.fingerprint.Store(c.Access.Fingerprint())
}

// access returns what the gRPC server and the status server need to check requests.
func (n *Node) access() server.Access {
	return server.Access{
		Security: n.identity.security, Rules: n.grants.rules.Load, Refusals: &n.grants.refusals, Logger: n.logger,
	}
}

// openPath is the path of the status server that needs no grant.
const openPath = "/metrics"

// adminsOnly rejects the requests of others while grants are enforced: the status server shows keys, and
// changes regions and settings.
func (n *Node) adminsOnly(h http.Handler) http.Handler {
	a := n.access()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != openPath {
			if err := a.CheckHTTP(r); err != nil {
				http.Error(w, err.Error(), http.StatusForbidden)
				return
			}
		}
		h.ServeHTTP(w, r)
	})
}
