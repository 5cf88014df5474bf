package httpapi

import (
	"net/http"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// securityRoutes concern revoked keys, the audit trail of this member, and the checklist for production.
func (a *API) securityRoutes() []route {
	return []route{
		{"GET", api.RevokedKeysPath, a.onLeader(httpRevokedKeys)},
		{"POST", "/access/revoke-key", a.onCluster(withBody(a.httpRevokeKey))},
		{"GET", "/health/security", a.onCluster(a.httpChecklist)},
		{"GET", audit.Path, a.cfg.Trail.ServeHTTP},
	}
}

func httpRevokedKeys(t *term, _ *http.Request) (any, error) {
	keys := []string{}
	t.Read(func(m *machine.Term) { keys = append(keys, m.Access().RevokedKeys...) })
	return keys, nil
}

func (a *API) httpRevokeKey(t *term, r *http.Request, q api.KeyRevocation) (any, error) {
	if !a.cfg.Security.Enabled() {
		return nil, badRequest("this cluster has no certificates: it speaks plain text")
	}
	users := []machine.KeyUser{{Name: "this request", Keys: a.cfg.Security.HTTPOrigin(r).Keys}}
	for _, m := range a.AskMembers(r.Context(), t.group) {
		if m.Safeguards != nil {
			users = append(users, machine.KeyUser{Name: "scheduler " + m.Name, Keys: m.Safeguards.Keys})
		}
	}
	var ended []api.Token
	err := t.change(http.StatusConflict, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		if key, err := q.Key(); err == nil && !q.Undo {
			ended, _ = m.TokensOf(key, at)
		}
		return m.RevokeKey(q, users, at)
	})
	if err != nil {
		return nil, err
	}
	a.audit(r, "the revocation of a key is changed", zap.String("fingerprint", q.Fingerprint), zap.Bool("revoked", !q.Undo))
	for _, token := range ended {
		a.audit(r, "a token is revoked with its maker's key", zap.String("id", token.ID), zap.String("name", token.Name))
	}
	res := a.describeAccess(t)
	res.EndedTokens = ended
	return res, nil
}

// unconfirmedSchedulers returns the names of the other schedulers that have not reported a table of grants.
func (a *API) unconfirmedSchedulers(group Group, fingerprint string) (names []string) {
	confirmed := map[uint64]bool{group.Self().ID: true}
	for _, m := range a.cfg.Members() {
		confirmed[m.ID] = confirmed[m.ID] || m.Grants == fingerprint
	}
	for _, m := range group.Members() {
		if !confirmed[m.ID] && m.Name != "" {
			names = append(names, m.Name)
		}
	}
	return names
}

func (a *API) httpChecklist(t *term, r *http.Request) (any, error) {
	return view.Checklist(t.Leader, a.AskMembers(r.Context(), t.group)), nil
}

// ownHealth adds what this member reports about itself.
func (a *API) ownHealth(m *api.MemberHealth) {
	if a.cfg.Safeguards != nil {
		m.Safeguards, m.Grants = a.cfg.Safeguards(), a.cfg.Confirmed()
	}
}
