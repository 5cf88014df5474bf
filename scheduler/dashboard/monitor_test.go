package dashboard_test

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/scheduler/httpapi"
)

// The guard finds keys by the names of their fields, so a field with another name would reveal them.
func TestAMonitorSeesNoKey(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := a.Issue("member")
	require.NoError(t, err)
	security, err := rpc.NewSecurity(files, zap.NewNop())
	require.NoError(t, err)
	table := access.Table{Mode: access.Enforced, Grants: []access.Grant{{Certificate: "ops", Right: access.Monitor}}}
	f := newFake(10)
	new(dashboard.Recorder).Record(f)
	f.overview.Wall = wall.Add(time.Minute)
	f.history.Add(history.Report{At: wall, Store: 9, Activity: &registration.Activity{
		Contended: []registration.ContendedKey{{Key: []byte("stock/"), Conflicts: 1}},
	}})
	h := audit.Guard{
		Classes: httpapi.Classes(), Security: security,
		Rules: func(context.Context) (*access.Rules, error) { return table.Rules(nil), nil },
	}.Handler(dashboard.New(func() dashboard.Source { return f }))
	answer := func(caller, path string) string {
		r, w := httptest.NewRequest("GET", "https://scheduler"+dashboard.API+path, nil), httptest.NewRecorder()
		r.TLS.PeerCertificates = []*x509.Certificate{{Subject: pkix.Name{CommonName: caller}}}
		h.ServeHTTP(w, r)
		require.Equal(t, http.StatusOK, w.Code, path)
		return strings.ToLower(w.Body.String()) // the HTTP API writes hex in upper case
	}
	for path, key := range map[string]string{
		"history": "k000", "strip": "k000", "region/3": "k000", "overview": "order/", "tables": "stock/",
	} {
		require.Contains(t, answer("member", path), hex.EncodeToString([]byte(key)), path)
		require.NotContains(t, answer("ops", path), hex.EncodeToString([]byte(key)), path)
	}
	require.Contains(t, answer("ops", "tables"), "clients")
}
