package httpapi

import (
	"net/http"
	"slices"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// accessRoutes show and change who may do what.
func (a *API) accessRoutes() []route {
	return []route{
		{"GET", "/access", a.onCluster(a.httpAccess)},
		{"POST", "/access/grant", a.onCluster(withBody(a.httpGrant))},
		{"POST", "/access/revoke", a.onCluster(withBody(a.httpRevoke))},
		{"POST", "/access/mode", a.onCluster(withBody(a.httpAccessMode))},
	}
}

func (a *API) httpAccess(t *term, _ *http.Request) (any, error) { return a.describeAccess(t), nil }

func (a *API) describeAccess(t *term) api.Access {
	var table access.Table
	var unconfirmed []uint64
	at := t.Now()
	refused := [][]access.Refusal{a.cfg.Refusals()}
	t.Read(func(m *machine.Term) {
		table, unconfirmed = m.Access(), m.Unconfirmed(at)
		for _, s := range m.Cluster.Stores() {
			refused = append(refused, s.Self.Refusals)
		}
	})
	var schedulers []string
	if len(table.RevokedKeys) > 0 {
		schedulers = a.unconfirmedSchedulers(t.group, table.Fingerprint())
	}
	return api.Access{
		RevokedKeys: table.RevokedKeys, UnconfirmedSchedulers: schedulers,
		Mode: table.Mode, Grants: append([]access.Grant{}, table.Grants...),
		Refused: append([]access.Refusal{}, access.Merge(refused...)...), Unconfirmed: unconfirmed,
	}
}

// prefixField omits the empty prefix of a grant for all keys.
func prefixField(prefix access.Prefix) zap.Field {
	if len(prefix) == 0 {
		return zap.Skip()
	}
	return zap.Stringer("prefix", userdata.Key(prefix))
}

func (a *API) httpGrant(t *term, r *http.Request, g access.Grant) (any, error) {
	if !a.cfg.Security.Enabled() {
		return nil, badRequest("grants are for the owners of certificates, and this cluster has no certificates: it speaks plain text")
	}
	err := t.change(http.StatusBadRequest, func(m *machine.Term, _ machine.Now) (*machine.Save, error) {
		return m.Grant(g)
	})
	if err != nil {
		return nil, err
	}
	a.audit(r, "a right is granted", zap.String("certificate", g.Certificate), zap.String("right", string(g.Right)),
		zap.String("keyspace", g.Keyspace), prefixField(g.Prefix))
	return a.httpAccess(t, r)
}

func (a *API) httpRevoke(t *term, r *http.Request, q access.Revocation) (any, error) {
	err := t.change(http.StatusBadRequest, func(m *machine.Term, _ machine.Now) (*machine.Save, error) {
		return m.Revoke(q)
	})
	if err != nil {
		return nil, err
	}
	a.audit(r, "grants are revoked", zap.String("certificate", q.Certificate), zap.Stringp("keyspace", q.Keyspace),
		prefixField(q.Prefix))
	return a.httpAccess(t, r)
}

func (a *API) httpAccessMode(t *term, r *http.Request, q api.AccessMode) (any, error) {
	group := machine.Schedulers{Members: a.cfg.Security.MemberNames(), NameKinds: a.cfg.Security.NameKinds()}
	for _, m := range t.group.Members() {
		if q.Mode != access.Enforced || m.ID == t.group.Self().ID || len(m.ClientURLs) == 0 {
			continue
		}
		name, err := a.cfg.Security.NameAt(r.Context(), m.ClientURLs[0])
		if err != nil {
			return nil, &apiError{http.StatusConflict, "the certificate of scheduler " + m.Name + " is not known: " + err.Error()}
		}
		group.Others = append(group.Others, name)
		var kinds []string
		if status := a.AskStatus(r.Context(), m.ClientURLs); status == nil {
			return nil, &apiError{http.StatusConflict, "scheduler " + m.Name + " does not answer"}
		} else if status.Safeguards != nil {
			kinds = status.Safeguards.NameKinds
		}
		if !slices.Equal(kinds, group.NameKinds) {
			group.OtherNameKinds = m.Name
		}
	}
	admin := a.cfg.Security.HTTPCaller(r).Name
	err := t.change(http.StatusConflict, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		save, err := m.SetAccessMode(q.Mode, admin, group, at)
		if err == nil && q.Mode == access.Enforced && !q.Force {
			err = m.CheckNoLockout(access.Merge(a.cfg.Refusals(), a.gateways.Recent(at.Wall)), at)
		}
		if err != nil {
			return nil, err
		}
		return save, nil
	})
	if err != nil {
		return nil, err
	}
	a.audit(r, "the mode of grants is set", zap.String("mode", string(q.Mode)))
	return a.httpAccess(t, r)
}
