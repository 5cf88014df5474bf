package dashboard_test

import (
	"context"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/tag"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/scheduler/httpapi"
)

// guarded serves the page with TLS and enforced grants. It returns the URL of a proxy for each of the
// certificates "member" and "ops", which has only the right monitor. A browser then needs no certificate.
func guarded(t *testing.T, f *fake) (member, ops string) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	securityOf := func(name string) rpc.Security {
		files, err := a.Issue(name, "127.0.0.1")
		require.NoError(t, err)
		security, err := rpc.NewSecurity(files, zap.NewNop())
		require.NoError(t, err)
		return security
	}
	own := securityOf("member")
	table := access.Table{Mode: access.Enforced, Grants: []access.Grant{{Certificate: "ops", Right: access.Monitor}}}
	s := httptest.NewUnstartedServer(audit.Guard{
		Classes: httpapi.Classes(), Security: own,
		Rules:  func(context.Context) (*access.Rules, error) { return table.Rules(nil), nil },
		Denied: func(rpc.Origin, *access.DeniedError, bool) {},
		Refuse: func(w http.ResponseWriter, code int, err error) { http.Error(w, err.Error(), code) },
	}.Handler(dashboard.New(func() dashboard.Source { return f })))
	certificate, err := tls.LoadX509KeyPair(own.Files().Cert, own.Files().Key)
	require.NoError(t, err)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}, ClientAuth: tls.RequireAnyClientCert}
	s.StartTLS()
	t.Cleanup(s.Close)
	proxy := func(as rpc.Security) string {
		h := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: s.Listener.Addr().String()})
		h.Transport = as.Transport()
		front := httptest.NewServer(h)
		t.Cleanup(front.Close)
		return front.URL
	}
	return proxy(own), proxy(securityOf("ops"))
}

// The guard finds keys by the names of their fields, so a field with another name would reveal them.
func TestAMonitorSeesNoKey(t *testing.T) {
	f := newFake(10).divide(registration.TxnData)
	f.events[0].Detail = fmt.Sprintf("at key %X", encoded("secret/"))
	new(dashboard.Recorder).Record(f)
	f.overview.Wall = wall.Add(time.Minute)
	f.history.Add(history.Report{At: f.overview.Wall, Store: 9, Activity: &registration.Activity{
		Contended: []registration.ContendedKey{{
			Key: []byte("stock/"), Range: new(keyrange.Prefix([]byte("stock/"))), Conflicts: 1,
			Losers: tag.Once([]byte("acme")), Winners: tag.Once([]byte("acme")),
		}},
		Prefixes: []registration.PrefixRate{{Prefix: []byte("stock/a")}},
	}})
	member, ops := guarded(t, f)
	answer := func(caller, path string) string {
		res, body := get(t, caller+dashboard.API+path)
		require.Equal(t, http.StatusOK, res.StatusCode, path)
		return strings.ToLower(body) // the HTTP API writes hex in upper case
	}
	for path, key := range map[string]string{
		"history": "k000", "strip": "k000", "region/3": "k000", "overview": "order/", "tables": "stock/", "events": "secret/",
	} {
		for _, shown := range []string{key, hex.EncodeToString([]byte(key))} {
			require.Contains(t, answer(member, path), shown, path)
			require.NotContains(t, answer(ops, path), shown, path)
		}
	}
	require.Contains(t, answer(ops, "tables"), "clients")
	require.Contains(t, answer(member, "tables"), "acme")
	require.NotContains(t, answer(ops, "tables"), "acme")
	answer(member, "locate?key=a")
	res, _ := get(t, ops+dashboard.API+"locate?key=a")
	require.Equal(t, http.StatusForbidden, res.StatusCode, "repeated lookups would find the boundaries")
}
