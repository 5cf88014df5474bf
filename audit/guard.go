package audit

import (
	"context"
	stderrors "errors"
	"net/http"
	"net/url"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/rpc"
)

// Guard refuses the HTTP requests that their senders may not make.
type Guard struct {
	Classes  Classes
	Security rpc.Security
	// Rules returns the present rules, or nil if nothing is checked.
	Rules func(context.Context) (*access.Rules, error)
	// Denied counts a request that no grant allows.
	Denied func(from rpc.Origin, denied *access.DeniedError, enforced bool)
	// Refuse answers a request in the form of the port.
	Refuse func(w http.ResponseWriter, code int, err error)
}

// Handler returns h behind the guard.
func (g Guard) Handler(h http.Handler) http.Handler {
	return g.Classes.dispatch(func(w http.ResponseWriter, r *http.Request, pattern string, class Class) {
		caller := g.Security.HTTPCaller(r)
		if pattern == metricsRoute && !caller.Member {
			r = g.limitMetrics(r, caller.Name)
		}
		if class == Open || caller.Member {
			h.ServeHTTP(w, r)
			return
		}
		rules, err := g.Rules(r.Context())
		if err != nil {
			g.Refuse(w, http.StatusServiceUnavailable, err)
			return
		}
		if rules != nil && !rules.Of(caller.Name).Admin() {
			var denied *access.DeniedError
			if stderrors.As(check(rules.Of(caller.Name), r, pattern, class), &denied) {
				g.Denied(g.Security.HTTPOrigin(r), denied, rules.Enforced)
			}
			if rules.Enforced && denied != nil {
				g.Refuse(w, http.StatusForbidden, denied)
				return
			}
			if rules.Enforced {
				r.Header.Del("Accept-Encoding") // the keys in a compressed answer could not be found
				w = &hidingWriter{ResponseWriter: w}
			}
		}
		h.ServeHTTP(w, r)
	})
}

// check returns an error unless the rights allow a request.
func check(rights *access.Rights, r *http.Request, pattern string, class Class) error {
	what := "send " + pattern
	switch {
	case class == TeamRoutine && rights.Opens(r.PathValue("name")):
		return nil
	case class == WriterRoutine, class == WriterChange:
		return rights.CheckKeyspaceWriter(r.PathValue("name"), what)
	case class != Monitor && class != Team:
		return rights.CheckAdmin(what)
	case namesKey(r.URL.Query()):
		return rights.CheckAdmin(what + " for a key")
	case class == Team && rights.Opens(r.PathValue("name")):
		return nil
	}
	return rights.CheckMonitor(what)
}

// namesKey reports whether a query selects something by a user's key. With such requests, a caller could
// find a hidden boundary by bisection.
func namesKey(query url.Values) bool {
	for name, values := range query { // order-free: any will do
		for _, v := range values {
			if v != "" && isKey(name) {
				return true
			}
		}
	}
	return false
}
