package gateway

import (
	"context"
	_ "embed"
	"encoding/json"
	stderrors "errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/internal/gateway/kvclient"
)

// OpenAPI describes the requests and answers.
//
//go:embed openapi.json
var OpenAPI string

// route is a kind of request for keys.
type route struct {
	method, name string
	serve        func(*call) error
	// params are the allowed parameters, beside encoding and timeout.
	params []string
}

// levels are the parameters that select a read level.
const levels = " consistent stale max_stale at"

// findRoute returns nil if there is no such route.
func findRoute(method, name string) *route {
	if method == http.MethodHead && name == "keys" {
		method = http.MethodGet
	}
	if i := slices.IndexFunc(routes, func(r route) bool { return r.method == method && r.name == name }); i >= 0 {
		return &routes[i]
	}
	return nil
}

var routes = []route{
	{"GET", "keys", (*call).getKey, strings.Fields("key wait" + levels)},
	{"PUT", "keys", (*call).writeKey, strings.Fields("key ttl")},
	{"DELETE", "keys", (*call).writeKey, strings.Fields("key")},
	{"GET", "scan", (*call).scan, strings.Fields("prefix start end limit reverse keys_only versions cursor" + levels)},
	{"GET", "count", (*call).count, strings.Fields("prefix start end" + levels)},
	{"POST", "atomic", (*call).atomic, nil},
	{"POST", "batch", (*call).batch, strings.Fields("ttl" + levels)},
	{"GET", "watch", (*call).watch, strings.Fields("key prefix from wait")},
}

// call is a request in progress.
type call struct {
	gateway *Gateway
	w       http.ResponseWriter
	r       *http.Request
	state   *state

	// route is nil for a request that is not for keys.
	route *route
	// keyspace and mode are empty directly below /v1. pathKey is nil unless the path has a key.
	keyspace, mode string
	pathKey        []byte
	params         params
	timeout        time.Duration
	// body is nil until it is read. bodySize counts in the limits before that.
	body     []byte
	bodySize int

	// name is empty without TLS. caller has usage of the limits.
	name, caller string
	usage        usage
	need         need
	space        space
	releases     []func()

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
	began := time.Now()
	c := &call{gateway: g, w: w, r: r, state: g.states.current.Load()}
	defer c.end()
	if err := c.serve(); err != nil {
		c.fail(err)
	}
	g.metrics.observe(c, time.Since(began))
}

func (c *call) end() {
	for _, release := range c.releases {
		release()
	}
	if c.usage != (usage{}) {
		c.gateway.limits.release(c.caller, c.usage)
	}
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
	if c.parsePath(); c.route != nil && c.state.Cluster.Data == "" { // another client's first write may have decided it
		c.state = c.gateway.states.fresh(c.r.Context())
	}
	err := c.attempt()
	// A store refuses a request as unsupported if the cluster's kind of data has just changed.
	if _, old := stderrors.AsType[outdated](err); (old || kvclient.CodeOf(err) == kvclient.Unsupported) && c.status == 0 {
		c.state = c.gateway.states.fresh(c.r.Context())
		err = c.attempt()
	}
	return err
}

func (c *call) health() error {
	if c.gateway.draining.Err() != nil {
		return errStopping
	}
	if c.state.usable(c.gateway.options.Files.Enabled(), time.Now()) != nil { // the reason is not for strangers
		return kvclient.Errorf(kvclient.Unavailable, "this gateway cannot read the cluster's state: see its log")
	}
	c.begin(http.StatusOK, jsonType)
	c.write(`{"health":"true"}` + "\n")
	return nil
}

var errStopping = kvclient.Errorf(kvclient.Unavailable, "this gateway is stopping: continue at another one")

// parsePath finds the route. It does not use http.ServeMux, which would redirect the key a//b to a/b.
func (c *call) parsePath() {
	rest, ok := strings.CutPrefix(c.r.URL.Path, "/v1/")
	if below, found := strings.CutPrefix(rest, "keyspaces/"); found {
		c.keyspace, below, _ = strings.Cut(below, "/")
		c.mode, rest, _ = strings.Cut(below, "/")
		ok = ok && (c.mode == "txn" || c.mode == "raw")
	}
	name, key, hasKey := strings.Cut(rest, "/")
	if hasKey {
		c.pathKey = []byte(key)
	}
	if ok && (!hasKey || name == "keys") {
		c.route = findRoute(c.r.Method, name)
	}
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
	if c.route == nil && (err == nil || !c.gateway.options.Files.Enabled()) {
		return c.other()
	}
	if err != nil {
		return err
	}
	c.params = parseParams(c.r.URL.RawQuery, c.route.params)
	c.timeout = c.params.duration("timeout", 10*time.Second, time.Minute)
	if err := c.enter(); err != nil {
		return err
	}
	return c.route.serve(c)
}

// other serves the requests that are not for keys.
func (c *call) other() error {
	switch c.r.Method + " " + c.r.URL.Path {
	case "GET /openapi.json":
		c.begin(http.StatusOK, jsonType)
		c.write(OpenAPI)
	case "GET /metrics":
		c.extendDeadline()
		c.status = http.StatusOK
		c.gateway.metrics.page.ServeHTTP(c.w, c.r)
	default:
		return kvclient.Errorf(kvclient.Invalid, "there is no route %.10s %.100q: below /v1 are keys/KEY, scan, count, watch, "+
			"and for POST atomic and batch; /openapi.json describes all", c.r.Method, c.r.URL.Path)
	}
	return nil
}

// waits reports whether the call is a stream or a long poll.
func (c *call) waits() bool { return c.route != nil && c.route.name == "watch" || c.params.has("wait") }

// enter takes the call's share of the limits, unless an earlier attempt has.
func (c *call) enter() error {
	if c.usage != (usage{}) {
		return nil
	}
	if c.caller = c.name; c.caller == "" {
		c.caller, _, _ = net.SplitHostPort(c.r.RemoteAddr) // it is a TCP address
	}
	u := usage{requests: 1}
	if c.waits() {
		if u = (usage{watchers: 1}); c.gateway.draining.Err() != nil {
			return errStopping
		}
	}
	err := c.gateway.limits.take(c.caller, u)
	if err == nil {
		c.usage = u
	}
	return err
}

// limited returns the context for one request to the cluster.
func (c *call) limited() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.r.Context(), c.timeout)
}

// readBody returns the request's body. It counts the body in the limits before it reads it.
func (c *call) readBody(limit int) ([]byte, error) {
	if c.body != nil {
		return c.body, nil
	}
	tooLarge := func() error {
		return kvclient.Errorf(kvclient.TooLarge, "the body has more than the limit of %d MiB", limit>>20)
	}
	size := c.r.ContentLength
	if encoding := c.r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return nil, kvclient.Errorf(kvclient.Invalid, "the body has a Content-Encoding: send it uncompressed")
	}
	if size > int64(limit) {
		return nil, tooLarge()
	}
	body := []byte{}
	// A body of unknown length is read in growing steps.
	for step := freeBytes / 16; int64(len(body)) != size; step = len(body) {
		if c.bodySize = min(len(body)+step, limit+1); size >= 0 {
			c.bodySize = int(size)
		}
		if err := c.hold(0); err != nil {
			return nil, err
		}
		body = slices.Grow(body, c.bodySize-len(body))
		for len(body) < c.bodySize && int64(len(body)) != size {
			n, err := c.r.Body.Read(body[len(body):c.bodySize])
			if body = body[:len(body)+n]; err == io.EOF {
				size = int64(len(body))
			} else if err != nil {
				return nil, kvclient.Errorf(kvclient.Invalid, "the body is incomplete: %v", err)
			}
		}
		if len(body) > limit {
			return nil, tooLarge()
		}
	}
	c.body = body
	return body, nil
}

const jsonType = "application/json"

func (c *call) extendDeadline() {
	_ = http.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(writeTimeout)) // else the next write fails
}

// begin begins the answer.
func (c *call) begin(status int, contentType string) {
	if contentType != "" {
		c.w.Header().Set("Content-Type", contentType)
	}
	c.extendDeadline()
	c.status = status
	c.w.WriteHeader(status)
}

// write ignores errors: the client is gone then, and the server ends the request's context.
func (c *call) write(text string) { _, _ = io.WriteString(c.w, text) }

var statuses = map[kvclient.Code]int{
	kvclient.Invalid: 400, kvclient.Unsupported: 400, kvclient.Unauthenticated: 401, kvclient.Denied: 403,
	kvclient.NotFound: 404, kvclient.Conflict: 409, kvclient.NotInteger: 409, kvclient.Overflow: 409,
	kvclient.TooOld: 410, kvclient.CheckFailed: 412, kvclient.TooLarge: 413, kvclient.KeyReused: 422,
	kvclient.Busy: 429, kvclient.Unavailable: 503, kvclient.Undetermined: 504, kvclient.Full: 507,
}

// fail answers with an error. In a stream that has begun, it is the last event.
func (c *call) fail(err error) {
	answer := struct {
		Error  string             `json:"error"`
		Code   kvclient.Code      `json:"code"`
		Failed []kvclient.Failure `json:"failed,omitempty"`
	}{Error: err.Error(), Code: kvclient.CodeOf(err)}
	if e, ok := stderrors.AsType[*kvclient.Error](err); ok {
		answer.Failed = e.Failed
	}
	text, _ := json.Marshal(answer) // strings and numbers always encode
	temporary := answer.Code == kvclient.Busy || answer.Code == kvclient.Unavailable
	if c.status == 0 && temporary && c.serverSentEvents() { // a browser never reconnects after an error status
		c.beginStream()
	}
	if c.status != 0 {
		_ = c.sendEvent(0, func() { c.write(string(text)) }) // the stream ends anyway
		return
	}
	h := c.w.Header()
	if temporary {
		h.Set("Retry-After", "1")
	}
	if answer.Code == kvclient.Unauthenticated {
		h.Set("WWW-Authenticate", "Bearer")
	}
	if c.body == nil && c.r.ContentLength != 0 && c.r.ProtoMajor == 1 { // else the server waits for the body first
		h.Set("Connection", "close")
	}
	c.begin(statuses[answer.Code], jsonType)
	c.write(string(text) + "\n")
}
