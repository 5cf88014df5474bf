package audit

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

// memberSecurity is that of a process whose certificate has the name "member".
func memberSecurity(t *testing.T) rpc.Security {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := a.Issue("member")
	require.NoError(t, err)
	security, err := rpc.NewSecurity(files, zap.NewNop())
	require.NoError(t, err)
	return security
}

func TestTheGuardFollowsTheClasses(t *testing.T) {
	table := access.Table{Mode: access.Enforced, Grants: []access.Grant{
		{Certificate: "ann", Right: access.Admin},
		{Certificate: "ops", Right: access.Monitor},
		{Certificate: "shop", Right: access.Read, Keyspace: "shop"},
	}}
	var denied []string
	h := Guard{
		Classes: Classes{
			"GET /open": Open, "GET /regions": Monitor, "GET /keyspaces/{name}": Team, "GET /log": Admin, "POST /regions": Change,
		},
		Security: memberSecurity(t),
		Rules:    func(context.Context) (*access.Rules, error) { return table.Rules(nil), nil },
		Denied:   func(_ rpc.Origin, e *access.DeniedError, _ bool) { denied = append(denied, e.May) },
		Refuse:   func(w http.ResponseWriter, code int, _ error) { w.WriteHeader(code) },
	}.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"start_key":"61"}`)
	}))
	// served names the callers that get an answer. Those that see no key in it have a question mark.
	served := func(request string) string {
		var names []string
		for _, name := range []string{"member", "ann", "ops", "shop", ""} {
			method, path, _ := strings.Cut(request, " ")
			r, w := httptest.NewRequest(method, "https://store"+path, nil), httptest.NewRecorder()
			r.TLS.PeerCertificates = []*x509.Certificate{{Subject: pkix.Name{CommonName: name}}}
			if h.ServeHTTP(w, r); strings.Contains(w.Body.String(), "3F3F") {
				name += "?"
			}
			if w.Code == http.StatusOK {
				names = append(names, name)
			}
		}
		return strings.Join(names, ",")
	}
	for request, want := range map[string]string{
		"GET /open":                "member,ann,ops,shop,",
		"GET /regions?start=":      "member,ann,ops?",
		"GET /regions?start=61":    "member,ann",
		"GET /keyspaces/shop":      "member,ann,ops?,shop?",
		"GET /keyspaces/bank":      "member,ann,ops?",
		"GET /log":                 "member,ann",
		"POST /regions":            "member,ann",
		"POST /open":               "member,ann",
		"GET /a-client-chose-this": "member,ann",
		"GET /open/../log":         "",
	} {
		require.Equal(t, want, served(request), request)
	}
	require.NotContains(t, strings.Join(denied, " "), "chose")
	table.Mode, denied = access.Audit, nil
	require.Equal(t, "member,ann,ops,shop,", served("GET /regions"))
	require.Len(t, denied, 2)
}

func TestFaultsOfClasses(t *testing.T) {
	classes := Classes{"GET /a": Open, "POST /a": Monitor, "GET /gone": Admin, "PUT /a": ChangeOf("/a")}
	require.Equal(t, []string{
		"GET /gone has a class, but is no route", "GET /new has no class", "POST /a needs the class Change or Routine",
	}, classes.Faults([]string{"GET /a", "POST /a", "PUT /a", "GET /new"}))
}

const withKeys = `{"regions": [{"id": 1, "start_key": "", "end_key": "6D61726B"}], "keys": ["bWFyaw==", "61"],
	"labels": [{"key": "zone", "value": "a \"b\""}], "held_by": {"key": "6d61726b"}, "role": "key",
	"steps": ["split region at key 6D61726B"], "error": "the raw key \"mark\", the lock primary_lock:\"mark\\000\" key:\"mar"}`

func hiddenInPieces(text []byte, piece int) []byte {
	w := httptest.NewRecorder()
	hiding := &hidingWriter{ResponseWriter: w}
	w.Header().Set("Content-Type", "application/json")
	for part := range slices.Chunk(text, piece) {
		_, _ = hiding.Write(part)
	}
	return w.Body.Bytes()
}

func TestKeysAreHidden(t *testing.T) {
	require.JSONEq(t, `{"regions": [{"id": 1, "start_key": "", "end_key": "3F3F"}], "keys": ["Pz8=", "3F3F"],
		"labels": [{"key": "zone", "value": "a \"b\""}], "held_by": {"key": "3F3F"}, "role": "key",
		"steps": ["split region at key ?"], "error": "the raw key \"?\", the lock primary_lock:? key:?"}`,
		string(hiddenInPieces([]byte(withKeys), 1000)))
}

func TestTagsAreHidden(t *testing.T) {
	const tags = `{"tags": [{"tag": "acme", "reads": 1}], "contended": [{"tags": ["acme"], "winner_tags": ["acme"]}]}`
	require.JSONEq(t, strings.ReplaceAll(tags, "acme", ""), string(hiddenInPieces([]byte(tags), 1000)))
}

// The result does not depend on how an answer is divided among writes, and JSON stays JSON.
func FuzzHiding(f *testing.F) {
	f.Add([]byte(withKeys), uint8(0))
	f.Add([]byte(`]}"a:\"\\\n\u00e4`), uint8(3))
	f.Add([]byte(`"a:\"\\\n\u00e4\\\\"`), uint8(3))
	f.Fuzz(func(t *testing.T, text []byte, piece uint8) {
		whole := hiddenInPieces(text, len(text)+1)
		require.Equal(t, whole, hiddenInPieces(text, int(piece)+1))
		require.True(t, json.Valid(whole) || !json.Valid(text), "%s", whole)
	})
}

func TestOnlyAMonitorGetsTheMetricsOfKeyspaces(t *testing.T) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "up"}),
		prometheus.NewGauge(prometheus.GaugeOpts{Name: "size", ConstLabels: prometheus.Labels{"keyspace": "bank"}}))
	table := access.Table{Mode: access.Enforced, Grants: []access.Grant{{Certificate: "ops", Right: access.Monitor}}}
	h := Guard{
		Classes:  Classes{"GET /metrics": Open},
		Security: memberSecurity(t),
		Rules:    func(context.Context) (*access.Rules, error) { return table.Rules(nil), nil },
		Denied:   func(rpc.Origin, *access.DeniedError, bool) {},
	}.Handler(Metrics(registry))
	for caller, sees := range map[string]bool{"member": true, "ops": true, "shop": false} {
		r, w := httptest.NewRequest(http.MethodGet, "https://store/metrics", nil), httptest.NewRecorder()
		r.TLS.PeerCertificates = []*x509.Certificate{{Subject: pkix.Name{CommonName: caller}}}
		h.ServeHTTP(w, r)
		require.Contains(t, w.Body.String(), "up 0")
		require.Equal(t, sees, strings.Contains(w.Body.String(), "bank"), caller)
	}
}
