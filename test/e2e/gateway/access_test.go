//go:build e2e

package gateway

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// secured is a cluster with TLS and keyspaces, and its gateway.
type secured struct {
	*process.Cluster
	t       *testing.T
	ca      *authority.Authority
	gateway server
	// trusted signs the certificate that the gateway shows.
	trusted *x509.CertPool
}

func (s *secured) issue(name string) rpc.Files {
	files, err := s.ca.Issue(name, "127.0.0.1")
	require.NoError(s.t, err)
	return files
}

// as returns the api of a caller with a certificate, a token, both or neither.
func (s *secured) as(files rpc.Files, token string) api {
	config := &tls.Config{RootCAs: s.trusted}
	if files.Enabled() {
		certificate, err := tls.LoadX509KeyPair(files.Cert, files.Key)
		require.NoError(s.t, err)
		config.Certificates = []tls.Certificate{certificate}
	}
	a := api{t: s.t, root: "https://" + s.gateway.addr, prefix: "/v1"}
	// Callers with a token use HTTP/2, as browsers do.
	a.client = &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: token != ""}}
	if token != "" {
		a.headers = []string{"Authorization", "Bearer " + token}
	}
	return a
}

func (s *secured) token(args ...string) string {
	out, err := s.Command(append([]string{"ctl", "access", "token", "create"}, args...)...).Output()
	require.NoError(s.t, err)
	return strings.TrimSpace(string(out))
}

// reread makes the gateway read the grants again, as each unknown token does.
func (s *secured) reread() { s.as(rpc.Files{}, "unknown").get("/count") }

func startSecured(t *testing.T) *secured {
	s := &secured{t: t, trusted: x509.NewCertPool()}
	public, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	shown, err := public.Issue("www", "127.0.0.1")
	require.NoError(t, err)
	text, err := os.ReadFile(public.CA())
	require.NoError(t, err)
	s.trusted.AppendCertsFromPEM(text)
	s.ca, err = authority.Open(t.TempDir())
	require.NoError(t, err)
	s.Cluster = process.Setup{
		Schedulers: 1, Stores: 1, Members: s.issue("cluster"), Client: s.issue("ann"), StoreFlags: configured(t, ""),
	}.Start(t, process.Binary(t))
	own := s.issue("gateway")
	s.gateway = launch(t, s.Cluster, "--cacert", own.CA, "--cert", own.Cert, "--key", own.Key,
		"--http-cert", shown.Cert, "--http-key", shown.Key)
	s.Run("ctl", "keyspace", "create", "shop")
	for _, grant := range []string{
		"ann admin", "gateway admin", "writer write --keyspace shop", "reader read --keyspace shop",
		"partial write --keyspace shop --prefix p/", "plain write", "other write --keyspace DEFAULT",
	} {
		s.Run(strings.Fields("ctl access grant " + grant)...)
	}
	s.as(rpc.Files{}, "").awaitHealth()
	return s
}

func TestEnforcementDoesNotSilentlyLockOutAGateway(t *testing.T) {
	t.Parallel()
	s := startSecured(t)
	s.Run("ctl", "access", "revoke", "gateway")
	s.Run("ctl", "access", "audit")
	out, err := s.Command("ctl", "access", "enforce").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "'gateway' would be locked out")
	s.Run("ctl", "access", "enforce", "--force")
	require.Eventually(t, func() bool {
		out, _ := s.Command("ctl", "health").Output() // its exit code does not matter
		return strings.Contains(string(out), "gateway with certificate 'gateway' is refused")
	}, time.Minute, 200*time.Millisecond)
}

func TestAccess(t *testing.T) {
	t.Parallel()
	s := startSecured(t)
	const shop = "/v1/keyspaces/shop/txn"
	stranger := s.as(s.issue("stranger"), "").below(shop)
	early := s.as(rpc.Files{}, s.token("reader")).below(shop)
	early.is(early.do("PUT", "/keys/k", "v"), 403, "denied") // a token has only its grants from the start
	s.Run("ctl", "access", "audit")
	s.reread()
	stranger.put("k", "served and counted")
	require.EqualValues(t, 1, stranger.metric("shoal_http_audited_total"))
	open := stranger.watch("")
	s.Run("ctl", "access", "enforce")
	s.reread()
	require.Equal(t, "denied", open.until(hasError).Code)

	t.Run("as-tikv-clients", func(t *testing.T) { testRights(t, s) })
	t.Run("tls-config", func(t *testing.T) { testTLSConfig(t, s) })
	t.Run("revoked-watcher", func(t *testing.T) { testWatchWithRevokedKey(t, s) })
	t.Run("leases", func(t *testing.T) { testLeaseGrants(t, s) })

	anonymous, admin := s.as(rpc.Files{}, ""), s.issue("ann")
	for _, a := range []api{anonymous, s.as(admin, "wrong"), s.as(s.issue(""), "")} {
		a.is(a.get("/count", "Shoal-Caller", "ann"), 401, "unauthenticated")
		a.is(a.below("").get("/metrics"), 401, "unauthenticated")
		a.is(a.below("").get("/health"), 200)
	}
	secret := s.token("reader", "--expires", "1h")
	reader := s.as(admin, secret).below(shop)
	reader.is(reader.do("PUT", "/keys/k", "v"), 403, "denied") // only the token counts
	mistyped := reader.below("/v1/keyspaces/none/txn").get("/count")
	reader.is(mistyped, 403, "denied")
	require.Contains(t, mistyped.Error, `"reader" may not read keyspace 'none'`)

	ann, writer := s.as(admin, "").below(shop), s.as(s.issue("writer"), "").below(shop)
	hold := "/hold?at=" + *ann.get("/scan").Timestamp
	ann.is(ann.do("POST", hold, ""), 204)
	writer.is(writer.do("POST", hold, ""), 403, "denied")
	require.Contains(t, s.Run("ctl", "gc"), "http-view-")
	require.NotEqual(t, ann.put("mine", "v", "Idempotency-Key", "1"), writer.put("mine", "v", "Idempotency-Key", "1"))
	stranger.is(stranger.get("/scan?cursor="+*ann.get("/scan?limit=1").Cursor), 403, "denied")

	first, second := reader.watch("prefix=shared/"), writer.watch("prefix=shared/")
	require.NotContains(t, s.Run("ctl", "access", "token", "list", "-o", "json"), secret)
	s.Run("ctl", "access", "token", "revoke", secret)
	s.reread()
	require.Equal(t, "unauthenticated", first.until(hasError).Code)
	ann.put("shared/k", "v")
	require.Equal(t, []string{"shared/k=v"}, pairs(second.until(hasChanges).Changes), "the feed belongs to no caller")
	require.NotContains(t, s.gateway.Output()+s.Scheduler.Output(), secret)

	stolen := s.issue("partial")
	thief := s.as(stolen, "").below("/v1/keyspaces/shop/raw")
	watching := thief.watch("prefix=p/")
	s.Run("ctl", "access", "revoke-cert", stolen.Cert)
	s.reread()
	require.Equal(t, "unauthenticated", watching.until(hasError).Code)
	thief.is(thief.get("/keys/p/k"), 401, "unauthenticated")

	kept := s.as(rpc.Files{}, s.token("reader")).below(shop)
	s.Scheduler.Kill()
	anonymous.is(anonymous.below("").get("/health"), 200)
	s.Scheduler.Start()
	s.WaitSettled()
	s.reread()
	require.Eventually(t, func() bool { return kept.get("/keys/mine").status == 200 }, testTimeout, often, "tokens are durable")
}

// testRights compares each route, for certificates and tokens, with what the stores allow to a TiKV client.
func testRights(t *testing.T, s *secured) {
	clientGo.Lock()
	defer clientGo.Unlock()
	require.Eventually(t, func() bool {
		return !strings.Contains(s.Run("ctl", "access", "list", "-o", "json"), "unconfirmed")
	}, testTimeout, 10*often)
	denied := func(err error) bool { return err != nil && strings.Contains(err.Error(), "permission denied") }
	allowed := 0
	for _, name := range []string{"cluster", "ann", "writer", "reader", "partial", "plain", "other", "stranger"} {
		files := s.issue(name)
		callers := []api{s.as(files, ""), s.as(rpc.Files{}, s.token(name))}
		if name == "cluster" { // only the certificate of a member needs no grant
			callers = callers[:1]
		}
		for prefix, keyspace := range map[string]string{"": "", "/keyspaces/shop/txn": "shop", "/keyspaces/shop/raw": "shop"} {
			raw := strings.HasSuffix(prefix, "raw")
			client, unopened := openTiKV(t, s.PD(), keyspace, raw, files)
			for _, key := range []string{"p/k", "q/k"} {
				reads, writes := false, false
				if !denied(unopened) {
					require.NoError(t, unopened)
					writes = !denied(client.put(key, "1"))
					_, err := client.get(key)
					reads = !denied(err)
				}
				want := map[string]bool{
					"GET /keys/" + key: reads, "GET /keys/" + key + "?wait=1ms": reads, "GET /scan?prefix=" + key: reads,
					"GET /count?prefix=" + key: reads, "GET /watch?prefix=" + key: reads, "GET /watch?key=" + key: reads,
					"GET /scan?start=" + key: reads && name != "partial", "GET /watch?prefix=" + key[:1]: reads && name != "partial",
					"PUT /keys/" + key + " 1": writes, "DELETE /keys/" + key: writes,
					`POST /batch {"ops":[{"op":"get","key":"` + key + `"}]}`:             reads,
					`POST /batch {"ops":[{"op":"put","key":"` + key + `","value":"1"}]}`: writes,
				}
				want[`POST /scan {"prefix":"`+key+`"}`] = reads
				want[`POST /delete_range {"prefix":"`+key+`/"}`] = writes
				if !raw {
					want[`POST /atomic {"checks":[{"key":"`+key+`","value":"0"}]}`] = reads
					want[`POST /atomic {"ops":[{"op":"add","key":"`+key+`","by":"1"}]}`] = writes
					want["POST /begin"] = reads
					want["POST /turn?key="+key+"-lock"] = writes
				}
				allowed += requireRights(t, callers, "/v1"+prefix, want, name)
			}
		}
	}
	require.Greater(t, allowed, 200, "the comparison is empty if the stores refuse everything")
}

// requireRights sends each request as each caller, and returns the number of the allowed ones.
func requireRights(t *testing.T, callers []api, prefix string, want map[string]bool, name string) (allowed int) {
	var requests []string
	for request, may := range want {
		if requests = append(requests, request); may {
			allowed++
		}
	}
	got := make([]answer, len(requests)*len(callers))
	together(len(got), func(i int) { // a refusal takes a moment, because the gateway reads the grants again first
		a, words := callers[i%len(callers)].below(prefix), append(strings.Fields(requests[i/len(callers)]), "")
		if query, watches := strings.CutPrefix(words[1], "/watch?"); !watches {
			got[i] = a.do(words[0], words[1], words[2])
		} else if s, res := a.try(query); s == nil {
			got[i] = res
		} else {
			got[i] = res
			s.close()
		}
	})
	for i, res := range got {
		request, statuses := requests[i/len(callers)], []int{403}
		if want[request] {
			statuses = []int{200, 204, 404, 412}
		}
		require.Contains(t, statuses, res.status, fmt.Sprintf("%s below %s: %s: %s", name, prefix, request, res.body))
	}
	return allowed
}

// A program that gives package shoal a tls.Config has the rights of its certificate, as over HTTP.
func testTLSConfig(t *testing.T, s *secured) {
	ctx, files := t.Context(), s.issue("writer")
	security, err := rpc.NewSecurity(files, zap.NewNop())
	require.NoError(t, err)
	options := shoal.Options{Keyspace: "shop", TLSConfig: security.ClientConfig()}
	db, err := shoal.Open(ctx, s.Endpoints(), options)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	for batch, err := range db.Watch(ctx, shoal.Prefix("config"), 0) {
		require.NoError(t, err)
		if len(batch.Changes) > 0 {
			break
		}
		require.NoError(t, db.Put(ctx, []byte("config"), nil))
	}
	require.ErrorIs(t, db.View(ctx, nil, shoal.Hold()), shoal.ErrDenied)

	options.TLS.CA = files.CA
	_, err = shoal.Open(ctx, s.Endpoints(), options)
	require.ErrorIs(t, err, shoal.ErrInvalid)

	options.TLSConfig = nil
	_, err = shoal.Open(ctx, s.Endpoints(), options)
	require.ErrorContains(t, err, `Options.TLS.Cert is ""`)
}

func testWatchWithRevokedKey(t *testing.T, s *secured) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	files, options := s.issue("reader"), shoal.Options{Keyspace: "shop"}
	options.TLS.CA, options.TLS.Cert, options.TLS.Key = files.CA, files.Cert, files.Key
	db, err := shoal.Open(ctx, s.Endpoints(), options)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	revoke := sync.OnceFunc(func() { s.Run("ctl", "access", "revoke-cert", files.Cert) })
	for _, err = range db.Watch(ctx, shoal.Prefix("revoked"), 0) {
		revoke()
	}
	require.ErrorIs(t, err, shoal.ErrDenied)
	require.ErrorContains(t, err, "revoked")
}
