package gateway

import (
	stderrors "errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// The gateway's certificate may do everything, and the stores see only that one. So only the checks in this
// file keep a caller from the keys of other callers.

// authenticate returns the name of a request's sender, in a cluster with TLS. If the request has a token,
// only the token counts: the certificate may be that of a load balancer.
func (s *state) authenticate(r *http.Request, now time.Time) (name string, err error) {
	if header, ok := r.Header["Authorization"]; ok {
		scheme, secret, _ := strings.Cut(header[0], " ")
		token, known := s.tokens[api.TokenHash(strings.TrimSpace(secret))]
		if len(header) > 1 || !strings.EqualFold(scheme, "Bearer") || !known || token.Expired(now) {
			return "", outdated{errcode.Errorf(errcode.Unauthenticated,
				"the bearer token is unknown, expired or revoked: `shoal ctl access token create` makes a new one")}
		}
		name = token.Name
	} else if name, err = rpc.ClientName(r.TLS, s.NameKinds, s.revoked, now); err != nil {
		return "", errcode.Errorf(errcode.Unauthenticated,
			"send a token (Authorization: Bearer …), or a client certificate with a name: %v", err)
	}
	if len(s.AllowedNames) > 0 && !slices.Contains(s.AllowedNames, name) {
		return "", errcode.Errorf(errcode.Denied, "the name %q is not among the allowed ones (cert-allowed-cn)", name)
	}
	return name, nil
}

// need describes the accesses of a request, which its caller's grants must allow.
type need struct {
	// admin is set if the request affects the whole cluster.
	write, admin bool
	keys         [][]byte
	// scans are the ranges that the request reads.
	scans []keyrange.Range
}

// rights returns what the caller may do, or nil if nothing is checked.
func (c *call) rights() *access.Rights {
	if c.name != "" && c.r.Header["Authorization"] != nil { // a token is never a member, whatever its name
		return c.state.tokenRules.Of(c.name)
	}
	rules := c.state.rules
	if rules == nil || slices.Contains(c.state.Members, c.name) {
		return nil
	}
	return rules.Of(c.name)
}

// check returns an *access.DeniedError unless the caller's grants allow the accesses. It applies the rules
// of package access, as a store does for a TiKV client.
func (c *call) check(in space, n need) error {
	rights := c.rights()
	if rights == nil {
		return nil
	}
	if n.admin {
		return rights.CheckAdmin("hold gc back")
	}
	use := access.Use{Write: n.write, Raw: in.raw, V2: in.keyspace != "", OmitsKeyspaces: in.keyspace == ""}
	var prefix, end []byte
	if use.V2 {
		mode := keyspace.Txn
		if in.raw {
			mode = keyspace.Raw
		}
		prefix, end = keyspace.Prefix(mode, in.id), keyspace.Prefix(mode, in.id+1)
	}
	for _, key := range n.keys {
		if err := rights.CheckKey(use, slices.Concat(prefix, key)); err != nil {
			return err
		}
	}
	for _, r := range n.scans {
		until := end
		if len(r.End) > 0 {
			until = slices.Concat(prefix, r.End)
		}
		if err := rights.CheckRange(use, slices.Concat(prefix, r.Start), until); err != nil {
			return err
		}
	}
	return nil
}

// authorize returns the space of the call's path, if the caller's grants allow the call's accesses there.
func (c *call) authorize(n need) (space, error) {
	s := c.state
	in, err := s.space(c.keyspace, c.mode)
	if err != nil {
		// A caller without a grant is refused in the words that an existing keyspace would cause. The log omits
		// the keyspace's name, because callers could invent any number of names.
		if rights := c.rights(); rights != nil && rights.Enforced() && !rights.Opens(c.keyspace) {
			_ = c.judge(&access.DeniedError{Certificate: c.name, May: "open this keyspace"})
			right := access.Read
			if n.write {
				right = access.Write
			}
			return in, c.denied(fmt.Sprintf("%s keyspace '%.100s'", right, c.keyspace))
		}
		return in, err
	}
	for _, key := range n.keys {
		if _, prefixed := keyspace.ModeOf(key); prefixed && in.keyspace == "" && s.hasKeyspaces() {
			return in, errcode.Errorf(errcode.Invalid,
				"in this cluster, keys that begin with r or x belong to keyspaces: use /v1/keyspaces/NAME/txn")
		}
	}
	return in, c.judge(c.check(in, n))
}

// judge logs and counts a request that no grant allows. It returns an error only if grants are enforced for
// the caller.
func (c *call) judge(err error) error {
	denied, ok := stderrors.AsType[*access.DeniedError](err)
	if !ok {
		return err
	}
	enforced := c.rights().Enforced()
	if c.gateway.refusals.Note(denied, false, time.Now()) {
		c.gateway.log.Warn("no grant allows a request", zap.String("name", denied.Certificate),
			zap.String("may not", denied.May), zap.Bool("refused", enforced))
	}
	if !enforced {
		c.gateway.metrics.audited.Inc()
		return nil
	}
	return c.denied(denied.May)
}

func (c *call) denied(may string) error {
	return outdated{errcode.Errorf(errcode.Denied, "permission denied: %q may not %s", c.name, may)}
}

// open sets the call's client, after it has checked the caller's grants. Feeds need that client too.
func (c *call) open(n need) error {
	if c.params.err != nil {
		return c.params.err
	}
	in, err := c.authorize(n)
	if err == nil && in.keyspace != "" {
		err = c.checkKeyspace(in)
	}
	if err != nil {
		return err
	}
	c.gateway.clients.leave(c.client) // the client of an earlier attempt
	c.need = n
	c.client, err = c.gateway.clients.join(c, func(other *spaceClient) bool { return other.space == in },
		func() *spaceClient { return &spaceClient{space: in} })
	if err == nil && c.r.Header["Idempotency-Key"] != nil {
		c.client.writesReceipts.Store(true)
	}
	return err
}

// keyspaceHeader identifies a keyspace, because another tenant may get the name of a deleted one. A client
// sends the value of its last success.
const keyspaceHeader = "Shoal-Keyspace-Id"

// checkKeyspace refuses a caller that has used another keyspace with the same name in this cluster. It serves
// the caller of another cluster, because a restore gives the keyspaces new IDs.
func (c *call) checkKeyspace(in space) error {
	cluster := strconv.FormatUint(in.cluster, 10) + "."
	id := cluster + strconv.FormatUint(uint64(in.id), 10)
	if used := c.r.Header.Get(keyspaceHeader); used != id && strings.HasPrefix(used, cluster) {
		return outdated{errcode.Errorf(errcode.Invalid, "the keyspace %q that this client has used was deleted, and "+
			"another keyspace has its name now: connect again if the program must use the new one", in.keyspace)}
	}
	c.w.Header().Set(keyspaceHeader, id)
	return nil
}

// recheck returns an error if a call that waits has lost its right, or if its keys are gone.
func (c *call) recheck() error {
	c.state = c.gateway.states.current.Load()
	if err := c.identify(); err != nil {
		return err
	}
	in, err := c.authorize(c.need)
	if err == nil && in != c.client.space {
		return errcode.Errorf(errcode.Unavailable, "the cluster holds other keys under this path now: begin again")
	}
	return err
}

// checkOrigin rejects what foreign web pages send, and lets the pages of CORSOrigins read the answer.
func (g *Gateway) checkOrigin(w http.ResponseWriter, r *http.Request) error {
	origin := r.Header.Get("Origin")
	if origin == "" || !slices.Contains(g.options.CORSOrigins, origin) {
		r.Header.Del("Sec-Fetch-Dest") // the guard allows links, and this port has no pages
		if err := g.guard(r); err != nil {
			return errcode.Errorf(errcode.Denied, "%v; security.cors-origins lists the sites that may use it", err)
		}
		return nil
	}
	h := w.Header()
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Expose-Headers",
		"ETag, Retry-After, Shoal-Age-Ms, Shoal-Consistency, Shoal-Keyspace-Id, Shoal-Timestamp, Shoal-Transaction, Shoal-TTL")
	if r.Method == http.MethodOptions {
		h.Set("Access-Control-Allow-Methods", "GET, HEAD, PUT, DELETE, POST")
		h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type, Idempotency-Key, If-Match, If-None-Match, "+
			"Last-Event-ID, Shoal-Keyspace-Id, Shoal-Tag, Shoal-Waited-Ms, Traceparent, Tracestate")
		h.Set("Access-Control-Max-Age", "600")
	}
	return nil
}
