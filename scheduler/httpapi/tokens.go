package httpapi

import (
	"net/http"
	"slices"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// tokenRoutes concern the HTTP gateways and their bearer tokens.
func (a *API) tokenRoutes() []route {
	return []route{
		{"GET", "/gateway", a.onCluster(a.httpGateway)},
		{"GET", "/access/tokens", a.onCluster(httpTokens)},
		{"POST", "/access/tokens", a.onCluster(withBody(a.httpCreateToken))},
		{"DELETE", "/access/tokens/{id}", a.onCluster(a.httpRevokeToken)},
	}
}

func (a *API) httpGateway(t *term, r *http.Request) (any, error) {
	at, security := t.Now(), a.cfg.Security
	if caller := security.HTTPCaller(r); !caller.Member {
		a.gateways.Note(&access.DeniedError{Certificate: caller.Name, May: "act as a gateway, which needs the right admin"}, false, at.Wall)
	}
	res := api.Gateway{
		Timestamp: at.Timestamp, AllowedNames: security.Files().AllowedNames, Members: security.MemberNames(),
		NameKinds: security.NameKinds(), Since: make(map[string]uint64),
	}
	t.Read(func(m *machine.Term) {
		res.Cluster, res.Tokens = m.ClusterLevel(), m.Tokens(at)
		for _, k := range append([]api.Keyspace{{Origin: m.Origin("")}}, m.Keyspaces()...) {
			if k.Origin.Since > 0 {
				res.Since[k.Name] = k.Origin.Since
			}
		}
		for _, s := range m.Cluster.Stores() {
			res.TTL = res.TTL || s.MayComeBack() && s.Self.TTL
		}
	})
	return res, nil
}

func httpTokens(t *term, _ *http.Request) (any, error) {
	var tokens []api.Token
	at := t.Now()
	t.Read(func(m *machine.Term) { tokens = m.Tokens(at) })
	return tokens, nil
}

func (a *API) httpCreateToken(t *term, r *http.Request, q api.NewToken) (any, error) {
	if !a.cfg.Security.Enabled() {
		return nil, badRequest("tokens need a cluster with TLS: this one speaks plain text, and its gateways serve everybody")
	}
	if allowed := a.cfg.Security.Files().AllowedNames; len(allowed) > 0 && !slices.Contains(allowed, q.Name) {
		return nil, badRequest("the name %q is not among the allowed ones (cert-allowed-cn)", q.Name)
	}
	from := a.cfg.Security.HTTPOrigin(r)
	return a.changeToken(t, r, "a token is created", func(m *machine.Term, at machine.Now) (api.Token, *machine.Save, error) {
		return m.CreateToken(q, machine.KeyUser{Name: from.Name, Keys: from.Keys}, at)
	})
}

func (a *API) httpRevokeToken(t *term, r *http.Request) (any, error) {
	return a.changeToken(t, r, "a token is revoked", func(m *machine.Term, at machine.Now) (api.Token, *machine.Save, error) {
		return m.RevokeToken(r.PathValue("id"), at)
	})
}

func (a *API) changeToken(t *term, r *http.Request, what string,
	change func(*machine.Term, machine.Now) (api.Token, *machine.Save, error),
) (any, error) {
	var token api.Token
	err := t.change(http.StatusBadRequest, func(m *machine.Term, at machine.Now) (save *machine.Save, err error) {
		token, save, err = change(m, at)
		return save, err
	})
	if err != nil {
		return nil, err
	}
	a.audit(r, what, zap.String("id", token.ID), zap.String("name", token.Name))
	return token, nil
}
