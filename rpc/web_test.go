package rpc

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestForeignPagesAreRefused(t *testing.T) {
	type headers = map[string]string
	const browser, own, rebound = "Mozilla/5.0 (X11; Linux x86_64)", "127.0.0.1:8186", "foreign.example:8186"
	server := HTTPServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		require.Empty(t, r.Header.Get("Origin"))
	}), Hosts{Names: []string{"http://Store-1.example:20180"}, Setting: "allowed-hosts"})
	for name, test := range map[string]struct {
		method, host string
		headers      headers
		tls          bool
		refusal      string
	}{
		"a program, by any name": {method: "POST", host: rebound, headers: headers{"Content-Type": "text/plain"}},
		"Node's fetch":           {method: "POST", host: rebound, headers: headers{"Sec-Fetch-Mode": "cors"}},
		"PowerShell":             {method: "POST", host: rebound, headers: headers{"User-Agent": browser + " PowerShell/7.4"}},
		"the own page":           {method: "POST", host: own, headers: headers{"Origin": "http://" + own}},
		"a browser, by IPv6":     {method: "GET", host: "[::1]:80", headers: headers{"User-Agent": browser}},
		"by localhost":           {method: "GET", host: "localhost", headers: headers{"User-Agent": browser}},
		"by an allowed name":     {method: "GET", host: "store-1.example.:80", headers: headers{"User-Agent": browser}},
		"by any name over TLS":   {method: "GET", host: rebound, headers: headers{"User-Agent": browser}, tls: true},
		"a link":                 {method: "GET", host: own, headers: headers{"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}},

		"a form":       {"POST", own, headers{"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}, false, "other sites"},
		"an image":     {"GET", own, headers{"Sec-Fetch-Site": "same-site", "Sec-Fetch-Dest": "image"}, true, "other sites"},
		"a fetch":      {"GET", own, headers{"Origin": "http://foreign.example"}, false, "other sites"},
		"another port": {"POST", own, headers{"Origin": "http://127.0.0.1:3000"}, false, "other sites"},
		"a sandbox":    {"POST", own, headers{"Origin": "null"}, false, "other sites"},
		"rebound POST": {"POST", rebound, headers{"Origin": "http://" + rebound}, false, "add the name to allowed-hosts"},
		"rebound GET":  {"GET", rebound, headers{"User-Agent": browser}, false, `name "foreign.example"`},
	} {
		r, w := httptest.NewRequest(test.method, "/", nil), httptest.NewRecorder()
		if r.Host = test.host; test.tls {
			r.TLS = &tls.ConnectionState{}
		}
		for header, value := range test.headers {
			r.Header.Set(header, value)
		}
		server.Handler.ServeHTTP(w, r)
		require.Equal(t, test.refusal != "", w.Code == http.StatusForbidden, name)
		require.Contains(t, w.Body.String(), test.refusal, name)
	}
}
