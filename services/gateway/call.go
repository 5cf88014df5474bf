package gateway

import (
	"context"
	_ "embed"
	"encoding/json"
	stderrors "errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/tracing"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/registration"
)

// OpenAPI describes the requests and answers.
//
//go:embed openapi.json
var OpenAPI string

// route is a kind of request for keys.
type route struct {
	serve func(*call) error
	// params are the allowed parameters.
	params []string
}

// always lists the parameters that all routes accept, and levels lists those that select a read level.
const always, levels = " encoding timeout", " consistent stale max_stale at begin"

// routes has the routes by method and name.
var routes = map[string]route{
	"GET keys":    {(*call).getKey, strings.Fields("key wait ttl" + levels + always)},
	"PUT keys":    {(*call).writeKey, strings.Fields("key ttl lease wait" + always)},
	"DELETE keys": {(*call).writeKey, strings.Fields("key" + always)},
	"GET scan": {
		(*call).scan, strings.Fields("prefix start end limit reverse keys_only versions cursor" + levels + always),
	},
	"POST scan":   {(*call).scan, strings.Fields("limit reverse keys_only versions" + levels + always)},
	"GET count":   {(*call).count, strings.Fields("prefix start end" + levels + always)},
	"POST atomic": {(*call).post, strings.Fields(always)},
	"POST begin":  {(*call).beginTransaction, strings.Fields(always)},
	"POST turn":   {(*call).awaitTurn, strings.Fields("key waited" + always)},
	"POST batch":  {(*call).post, strings.Fields("ttl" + levels + always)},
	"GET watch":   {(*call).watch, strings.Fields("key prefix start end from cursor old wait" + always)},
	"POST hold":   {(*call).holdSnapshot, strings.Fields("at" + always)},

	"POST delete_range": {(*call).deleteRange, strings.Fields("until" + always)},

	"POST consumers/{name}":   {(*call).takeConsumer, strings.Fields("from hold" + always)},
	"DELETE consumers/{name}": {(*call).deleteConsumer, strings.Fields(always)},

	"POST leases":            {(*call).grantLease, strings.Fields(always)},
	"GET leases":             {(*call).listLeases, strings.Fields("limit cursor" + always)},
	"GET leases/{id}":        {(*call).showLease, strings.Fields(always)},
	"DELETE leases/{id}":     {(*call).revokeLease, strings.Fields(always)},
	"POST leases/{id}/renew": {(*call).renewLease, strings.Fields(always)},
}

// call is a request in progress.
type call struct {
	gateway *Gateway
	w       *answerWriter
	r       *http.Request
	state   *state
	began   time.Time
	span    tracing.Span

	// route is a key of routes, or empty for a request that is not for keys.
	route string
	// resource is the name of the route in the path, also if the method is wrong.
	resource string
	// keyspace and mode are empty directly below /v1. pathKey is nil unless the path has a key, a lease or a
	// consumer.
	keyspace, mode string
	pathKey        []byte
	params         params
	timeout        time.Duration
	// body is nil until it is read. bodySize counts in the limits before that.
	body     []byte
	bodySize int

	// name is empty without TLS. usage is the share that the call has taken from the account of caller. That
	// account is in limits, or in the gateway's ordinary limits if limits is nil.
	name, caller string
	limits       *limits
	usage        usage
	// need and client are set by open.
	need   need
	client *spaceClient
	// cancel ends the context that limited has returned last.
	cancel context.CancelFunc

	// status is 0 until the answer has begun.
	status int
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	g.calls.RLock()
	defer g.calls.RUnlock()
	h := w.Header()
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "sandbox")
	h.Set("Cache-Control", "no-store, no-transform")
	c := &call{gateway: g, w: &answerWriter{ResponseWriter: w}, r: r, state: g.states.current.Load(), cancel: func() {}}
	c.began = time.Now()
	defer c.end()
	err := c.serve()
	if err != nil {
		c.fail(err)
	}
	c.endSpan(err)
	g.metrics.observe(c, time.Since(c.began))
}

func (c *call) end() {
	c.cancel()
	c.gateway.clients.leave(c.client)
	_ = c.use(usage{}) // a release cannot fail
}

func (c *call) serve() error {
	if err := c.gateway.checkOrigin(c.w, c.r); err != nil {
		return err
	}
	switch {
	case c.r.Method == http.MethodOptions && c.w.Header().Get("Access-Control-Allow-Origin") != "":
		c.begin(http.StatusNoContent, "")
		return nil
	case c.r.URL.Path == "/health":
		return c.health()
	}
	c.parsePath()
	if c.route != "" && c.state.kindMayChange() {
		c.state = c.gateway.states.fresh(c.r.Context())
	}
	err := c.attempt()
	// A store refuses a request as unsupported if the cluster's kind of data has just changed.
	unsupported := errcode.Of(err).Public() == errcode.Unsupported && !kvclient.AsError(err).RolledBack
	if _, old := stderrors.AsType[outdated](err); (old || unsupported) && c.status == 0 {
		c.state = c.gateway.states.fresh(c.r.Context())
		err = c.attempt()
	}
	return err
}

var errStopping = errcode.Errorf(errcode.Unavailable, "this gateway is stopping: continue at another one")

// parsePath finds the route. It does not use http.ServeMux, which would redirect the key a//b to a/b.
func (c *call) parsePath() {
	rest, ok := strings.CutPrefix(c.r.URL.Path, "/v1/")
	if below, found := strings.CutPrefix(rest, "keyspaces/"); found {
		c.keyspace, below, _ = strings.Cut(below, "/")
		c.mode, rest, _ = strings.Cut(below, "/")
		ok = ok && (c.mode == "txn" || c.mode == "raw")
	}
	name, key, hasKey := strings.Cut(rest, "/")
	named := name == "keys" || name == "leases" || name == "consumers"
	if hasKey && name == "leases" {
		name, key = leaseResource(key)
	} else if hasKey && name == "consumers" {
		name = "consumers/{name}"
	}
	if hasKey {
		c.pathKey = []byte(key)
	}
	if ok && (!hasKey || named) {
		c.resource, c.route = name, routeOf(c.r.Method, name)
	}
}

// routeOf returns a key of routes, or "" if a resource lacks the method. A watch has no HEAD, because it
// would never end.
func routeOf(method, resource string) string {
	if method == http.MethodHead && resource != "watch" {
		method = http.MethodGet
	}
	if route := method + " " + resource; routes[route].serve != nil {
		return route
	}
	return ""
}

// identify sets the caller's name.
func (c *call) identify() (err error) {
	now, secure := time.Now(), c.gateway.options.Files.Enabled()
	if err := c.state.usable(secure, now); err != nil {
		return outdated{err}
	}
	if secure {
		c.name, err = c.state.authenticate(c.r, now)
	}
	return err
}

// attempt serves the call with its present state.
func (c *call) attempt() error {
	err := c.identify()
	if c.route == "" && (err == nil || !c.gateway.options.Files.Enabled()) {
		return c.other()
	}
	if err != nil {
		return err
	}
	c.continueTrace()
	route := routes[c.route]
	c.params = parseParams(c.r.URL.RawQuery, route.params)
	c.timeout = c.params.duration("timeout", 10*time.Second, time.Minute)
	if err := c.enter(); err != nil {
		return err
	}
	return route.serve(c)
}

// methods returns the methods that the call's path has.
func (c *call) methods() []string {
	if c.r.URL.Path == "/openapi.json" || c.r.URL.Path == "/metrics" {
		return []string{"GET", "HEAD"}
	}
	return slices.DeleteFunc([]string{"GET", "HEAD", "PUT", "DELETE", "POST"}, func(method string) bool {
		return routeOf(method, c.resource) == ""
	})
}

// other serves the requests that are not for keys.
func (c *call) other() error {
	switch methods := c.methods(); {
	case len(methods) == 0:
		return errcode.Errorf(errcode.Invalid, "there is no route %.10s %.100q: below /v1 are keys/KEY, scan, count, watch, "+
			"consumers/NAME, leases, and for POST atomic, batch, begin, delete_range and hold; /openapi.json describes all",
			c.r.Method, c.r.URL.Path)
	case !slices.Contains(methods, c.r.Method):
		allowed := strings.Join(methods, ", ")
		c.w.Header().Set("Allow", allowed)
		return errcode.Errorf(errcode.WrongMethod, "%.100q has no method %.10s, only %s", c.r.URL.Path, c.r.Method, allowed)
	case c.r.URL.Path == "/metrics":
		c.w.startTimeout()
		c.status = http.StatusOK
		c.gateway.metrics.page.ServeHTTP(c.w, c.r)
	default:
		c.begin(http.StatusOK, jsonType)
		c.write(OpenAPI)
	}
	return nil
}

// waits reports whether the call is a stream, a long poll, or the wait for a lock.
func (c *call) waits() bool {
	if c.route == "PUT keys" {
		return c.params.lockWait() > 0
	}
	return c.route == "GET watch" || c.route == "POST turn" || c.params.has("wait")
}

// limited returns a context with the call's time limit, for its next step in the cluster. The context ends
// with the following step, or with the call.
func (c *call) limited() (ctx context.Context) {
	c.cancel()
	ctx, c.cancel = context.WithTimeout(c.r.Context(), c.timeout)
	return ctx
}

const jsonType = "application/json"

// begin begins the answer.
func (c *call) begin(status int, contentType string) {
	if contentType != "" {
		c.w.Header().Set("Content-Type", contentType)
	}
	c.w.startTimeout()
	c.status = status
	c.w.WriteHeader(status)
}

// write ignores errors: the client is gone then, and the server ends the request's context.
func (c *call) write(text string) { _, _ = io.WriteString(c.w, text) }

var statuses = map[errcode.Code]int{
	errcode.Invalid: 400, errcode.Unsupported: 400, errcode.Unauthenticated: 401, errcode.Denied: 403,
	errcode.NotFound: 404, errcode.Conflict: 409, errcode.NotInteger: 409, errcode.Overflow: 409,
	errcode.TooOld: 410, errcode.CheckFailed: 412, errcode.TooLarge: 413, errcode.KeyReused: 422,
	errcode.Throttled: 429, errcode.Unavailable: 503, errcode.Undetermined: 504, errcode.Full: 507,
	errcode.WrongMethod: 405, errcode.Changed: 412, errcode.Fenced: 409, errcode.Acknowledged: 409,
}

// fail answers with an error. In a stream that has begun, it is the last event.
func (c *call) fail(err error) {
	answer := *kvclient.AsError(err)
	if answer.Code == errcode.Conflict && !c.need.write { // the API promises 503 for a read that waits for a lock
		answer.Code = errcode.Unavailable
	}
	if data := c.state.Cluster.Data; answer.Code == errcode.Unsupported && data == registration.RawData {
		if !strings.Contains(answer.Text, data.WayToChange()) {
			answer.Text += "; this cluster holds raw keys, and to change that, " + data.WayToChange()
		}
	}
	text, _ := json.Marshal(answer) // strings and numbers always encode
	temporary := answer.Code == errcode.Throttled || answer.Code == errcode.Unavailable
	if c.status == 0 && temporary && c.serverSentEvents() { // a browser never reconnects after an error status
		c.beginStream()
	}
	if c.status != 0 {
		id := ""
		if answer.Code == errcode.TooOld {
			id = tooOldID
		}
		_ = c.sendEvent(id, func() { c.write(string(text)) }) // the stream ends anyway
		return
	}
	h := c.w.Header()
	if temporary {
		h.Set("Retry-After", "1")
	}
	if answer.Code == errcode.Unauthenticated {
		h.Set("WWW-Authenticate", "Bearer")
	}
	if c.body == nil && c.r.ContentLength != 0 && c.r.ProtoMajor == 1 { // else the server waits for the body first
		h.Set("Connection", "close")
	}
	c.begin(statuses[answer.Code], jsonType)
	c.write(string(text) + "\n")
}
