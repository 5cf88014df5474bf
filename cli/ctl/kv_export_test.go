//go:build e2e

package ctl

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
)

// likePD returns the address of a proxy for a scheduler. The test fails if it is asked for a route that PD
// does not have.
func likePD(t *testing.T, pd string) string {
	to := &url.URL{Scheme: "http", Host: pd}
	pages, calls := httputil.NewSingleHostReverseProxy(to), httputil.NewSingleHostReverseProxy(to)
	var h2c http.Protocols
	h2c.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &h2c}
	calls.Transport, calls.FlushInterval = transport, -1
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasPrefix(r.URL.Path, api.OwnPrefix):
			t.Errorf("PD has no route %s", r.URL.Path)
			http.NotFound(w, r)
		case r.ProtoMajor == 2:
			calls.ServeHTTP(w, r)
		default:
			pages.ServeHTTP(w, r)
		}
	}))
	both := h2c
	both.SetHTTP1(true)
	s.Config.Protocols = &both
	s.Start()
	t.Cleanup(func() { s.CloseClientConnections(); s.Close(); transport.CloseIdleConnections() })
	return s.Listener.Addr().String()
}

func TestAnExportOfAKnownKindNeedsOnlyTheRoutesOfPD(t *testing.T) {
	for kind, flag := range map[string]string{"raw": "--txn=false", "txn": "--txn"} {
		t.Run(kind, func(t *testing.T) {
			pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
			ctl(t, "kv", "put", "hello", kind, flag, "--pd", pd)
			require.Equal(t, "key:escaped,value:escaped\nhello,"+kind+"\n",
				ctl(t, "kv", "export", "-", "--format", "csv", "--quiet", "--kind", kind, "--pd", likePD(t, pd)))
		})
	}
	_, err := runWith("", "kv", "export", "all.csv", "--kind", "both")
	require.EqualError(t, err, `--kind is "both"; it must be raw or txn`)
	_, err = runWith("", "kv", "export", "all.csv", "--kind", "raw", "--txn")
	require.EqualError(t, err, "--kind raw contradicts --txn=true")
}
