//go:build e2e

package year

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/stretchr/testify/assert"
)

// answer is the answer to an HTTP request, with the fields of the gateway's JSON that the loads need.
type answer struct {
	status int
	etag   string
	body   []byte

	ID, Code, Timestamp    string
	Count                  json.Number
	Results, Rows, Changes []struct{ Value string }
}

func (a answer) expect(statuses ...int) error {
	return unless(slices.Contains(statuses, a.status), "status %d: %s", a.status, bytes.TrimSpace(a.body))
}

// temporary reports whether the manual advises to repeat the request.
func (a answer) temporary() bool {
	return slices.Contains([]string{"busy", "unavailable", "undetermined", "conflict"}, a.Code)
}

// send sends one request. headers has names and values in turn.
func send(ctx context.Context, c *http.Client, method, url, body string, headers ...string) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	req.Header.Set("Content-Type", "application/json")
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := c.Do(req)
	if err != nil {
		return answer{}, err
	}
	defer res.Body.Close()
	a := answer{status: res.StatusCode, etag: res.Header.Get("ETag")}
	a.body, err = io.ReadAll(res.Body)
	json.Unmarshal(a.body, &a) // other bodies leave the fields empty
	return a, err
}

// web is a program's connection to the keyspace "web" at the gateway.
type web struct {
	*clients
	url                  string
	anonymous, certified *http.Client
	// token is nil while the cluster has none, as after a restore. The program then shows its certificate.
	token atomic.Pointer[string]
}

func newWeb(c *cluster, cs *clients) *web {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.secrets.read(c.secrets.signer.CA(), c.secrets.spare.CA()))
	w := &web{
		clients: cs, url: c.gateway.url + "/v1/keyspaces/web/txn", certified: c.secrets.httpClient("program"),
		anonymous: &http.Client{Transport: &http.Transport{
			TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: 8,
		}},
	}
	w.createToken(c)
	return w
}

func (w *web) createToken(c *cluster) {
	token := "Bearer " + strings.Fields(string(c.ctl("access", "token", "create", "program")))[0]
	c.await("the gateway to accept a token", func() error {
		a, err := send(w.ctx, w.anonymous, http.MethodGet, w.url+"/scan?limit=1", "", "Authorization", token)
		return cmp.Or(err, a.expect(http.StatusOK))
	})
	w.token.Store(&token)
}

// call repeats a request, such as "GET /scan", until its answer is final. The test fails unless that answer
// is a success, or has one of the accepted statuses.
func (w *web) call(request, body string, headers []string, accepted ...int) (a answer, err error) {
	method, path, _ := strings.Cut(request, " ")
	err = w.repeat(request, func(ctx context.Context) (err error) {
		via, all := w.certified, headers
		if token := w.token.Load(); token != nil {
			via, all = w.anonymous, append([]string{"Authorization", *token}, headers...)
		}
		a, err = send(ctx, via, method, w.url+path, body, all...)
		return cmp.Or(err, unless(!a.temporary(), "%s", bytes.TrimSpace(a.body)))
	})
	if err == nil {
		err = a.expect(append(accepted, http.StatusOK, http.StatusCreated, http.StatusNoContent)...)
		assert.NoError(w.t, err, request)
	}
	return a, err
}

// once returns the header with which a repeated request is applied only once.
func once() []string { return []string{"Idempotency-Key", fmt.Sprint("year-", rand.Uint64())} }

// tenant sends an administrator's request for the transactions of a keyspace, until it gets a status.
func (c *cluster) tenant(keyspace, request, body string, status int) (a answer) {
	c.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	c.await(request+" in "+keyspace, func() (err error) {
		a, err = send(c.t.Context(), c.admin, method, c.gateway.url+"/v1/keyspaces/"+keyspace+"/txn"+path, body)
		return cmp.Or(err, a.expect(status))
	})
	return a
}
