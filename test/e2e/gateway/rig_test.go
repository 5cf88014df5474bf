//go:build e2e

// Package gateway tests `shoal http` from outside, on real processes. Each answer that a test gets must fit
// the OpenAPI document.
package gateway

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/services/gateway"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// testTimeout limits each wait for a condition, which is checked at this interval.
const testTimeout, often = time.Minute, 20 * time.Millisecond

// quick makes a store confirm grants and safe points soon.
const quick = "raftstore.pd-store-heartbeat-tick-interval = \"300ms\"\n"

// small starts a scheduler and one store. config is the store's configuration file.
func small(t *testing.T, config string) *process.Cluster {
	return process.StartCluster(t, process.Binary(t), 1, configured(t, config)...)
}

// configured returns the flags of a store with a configuration.
func configured(t *testing.T, config string) []string {
	file := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(file, []byte(quick+config), 0o600))
	return []string{"--config", file}
}

// server is the process of a gateway.
type server struct {
	*process.Process
	addr string
}

// launch starts a gateway, and does not wait for it.
func launch(t *testing.T, c *process.Cluster, flags ...string) server {
	addr := process.FreeAddresses(t, 1)[0]
	args := append([]string{"http", "--pd", c.PD(), "--addr", addr, "--drain", "0s"}, flags...)
	return server{process.Start(t, filepath.Join(t.TempDir(), "gateway.log"), c.Scheduler.Bin, args...), addr}
}

// start starts a gateway without TLS, and waits until it serves.
func start(t *testing.T, c *process.Cluster, flags ...string) server {
	s := launch(t, c, flags...)
	s.api(t).awaitHealth()
	return s
}

var plain = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 256, ExpectContinueTimeout: testTimeout}}

func (s server) api(t *testing.T) api { return api{t, plain, "http://" + s.addr, "/v1", nil} }

// api sends requests. Headers are pairs of a name and a value.
type api struct {
	t            *testing.T
	client       *http.Client
	root, prefix string
	headers      []string
}

// below returns the api for the paths below another prefix.
func (a api) below(prefix string) api {
	a.prefix = prefix
	return a
}

func (a api) awaitHealth() {
	a.t.Helper()
	require.Eventually(a.t, func() bool { return a.below("").get("/health").status == 200 }, testTimeout, often)
}

type row struct {
	Key, Encoding  string
	Value, Version *string
}

// answer is an answer or an event. Its status is 0 if the connection has failed.
type answer struct {
	status int
	header http.Header
	body   string

	Rows, Results, Changes []row
	Cursor, Timestamp      *string
	Count                  int
	Reset                  bool
	Error, Code            string
	Failed                 []struct {
		Index   int
		Version *string
	}

	ID     string
	Keys   []row
	Leases []struct{ ID string }
}

func (a api) send(ctx context.Context, method, path string, body io.Reader, headers ...string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, a.root+a.prefix+path, body)
	if err != nil {
		return nil, err
	}
	if method == "POST" {
		req.Header.Set("Content-Type", "application/json")
	}
	for _, list := range [][]string{a.headers, headers} {
		for i := 0; i < len(list); i += 2 {
			req.Header.Set(list[i], list[i+1])
		}
	}
	req.Host = req.Header.Get("Host")
	return a.client.Do(req)
}

// do may be called in any goroutine.
func (a api) do(method, path, body string, headers ...string) answer {
	res, err := a.send(a.t.Context(), method, path, strings.NewReader(body), headers...)
	if err != nil {
		return answer{body: err.Error()}
	}
	defer res.Body.Close()
	return a.read(res)
}

func (a api) read(res *http.Response) answer {
	text, err := io.ReadAll(res.Body)
	if err != nil || res.Header.Get("Content-Type") == "text/html" { // a page of nginx means that no gateway has answered
		return answer{body: fmt.Sprint(res.Status, err)}
	}
	return a.parse(res, string(text))
}

func (a api) get(path string, headers ...string) answer { return a.do("GET", path, "", headers...) }

// put requires a success, and returns the version.
func (a api) put(key, value string, headers ...string) string {
	a.t.Helper()
	return strings.Trim(a.is(a.do("PUT", "/keys/"+key, value, headers...), 204).header.Get("ETag"), `"`)
}

// is requires a status, and perhaps a code.
func (a api) is(got answer, status int, code ...string) answer {
	a.t.Helper()
	require.Equal(a.t, status, got.status, "%.300s", got.body)
	require.Equal(a.t, strings.Join(code, ""), got.Code, "%.300s", got.body)
	return got
}

// scan returns the rows of all pages as key=value, and the last page.
func (a api) scan(query string) (rows []string, last answer) {
	a.t.Helper()
	for cursor := ""; ; cursor = "&cursor=" + *last.Cursor {
		last = a.is(a.get("/scan?"+query+cursor), 200)
		require.True(a.t, cursor == "" || len(last.Rows) > 0, "a cursor leads to an empty page")
		if rows = append(rows, pairs(last.Rows)...); last.Cursor == nil {
			return rows, last
		}
	}
}

// pairs returns key=value for each row, or only the key if it has no value.
func pairs(rows []row) (texts []string) {
	for _, r := range rows {
		if texts = append(texts, r.Key); r.Value != nil {
			texts[len(texts)-1] += "=" + *r.Value
		}
	}
	return texts
}

// metric returns the sum of the values of a metric.
func (a api) metric(name string) (sum float64) {
	for _, m := range regexp.MustCompile(`(?m)^`+name+`(?:\{.*\})? (\S+)$`).FindAllStringSubmatch(a.below("").get("/metrics").body, -1) {
		value, err := strconv.ParseFloat(m[1], 64)
		assert.NoError(a.t, err)
		sum += value
	}
	return sum
}

func (a api) awaitWatchers(n int) {
	a.t.Helper()
	require.Eventually(a.t, func() bool { return a.metric("shoal_http_watchers") == float64(n) }, testTimeout, often)
}

// stream is a watch.
type stream struct {
	api
	res   *http.Response
	lines *bufio.Reader
	close func()
	// id is that of the last server-sent event.
	id string
}

// try opens a watch, or returns nil and the refusal. The watch ends after testTimeout.
func (a api) try(query string, headers ...string) (*stream, answer) {
	ctx, cancel := context.WithTimeout(a.t.Context(), testTimeout)
	res, err := a.send(ctx, "GET", "/watch?"+query, nil, headers...)
	if err != nil {
		cancel()
		return nil, answer{body: err.Error()}
	}
	s := &stream{api: a, res: res, lines: bufio.NewReader(res.Body), close: func() { cancel(); _ = res.Body.Close() }}
	if res.StatusCode != 200 {
		defer s.close()
		return nil, a.read(res)
	}
	return s, answer{status: 200}
}

func (a api) watch(query string, headers ...string) *stream {
	a.t.Helper()
	s, refused := a.try(query, headers...)
	require.NotNil(a.t, s, refused.body)
	a.t.Cleanup(s.close)
	return s
}

// next returns the next event; its status is 0 at the end of the stream.
func (s *stream) next() answer {
	for {
		line, err := s.lines.ReadString('\n')
		if err != nil {
			return answer{body: err.Error()}
		}
		if id, ok := strings.CutPrefix(line, "id: "); ok {
			s.id = strings.TrimSpace(id)
		} else if line = strings.TrimPrefix(line, "data: "); line[0] == '{' {
			return s.parse(s.res, line)
		}
	}
}

// until returns the first event that satisfies a condition.
func (s *stream) until(wanted func(answer) bool) answer {
	s.t.Helper()
	for {
		e := s.next()
		require.NotZero(s.t, e.status, e.body)
		if wanted(e) {
			return e
		}
		require.Empty(s.t, e.Error)
	}
}

func hasChanges(e answer) bool { return len(e.Changes) > 0 }

func hasError(e answer) bool { return e.Error != "" }

// parse decodes an answer or an event, and checks it against the OpenAPI document.
func (a api) parse(res *http.Response, body string) answer {
	got := answer{status: res.StatusCode, header: res.Header, body: body}
	kind, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type"))
	what := fmt.Sprintf("%s %.100s: %d %s %.300s", res.Request.Method, res.Request.URL, res.StatusCode, kind, body)
	assert.Equal(a.t, []string{"nosniff", "sandbox", "no-store, no-transform"}, []string{
		res.Header.Get("X-Content-Type-Options"), res.Header.Get("Content-Security-Policy"), res.Header.Get("Cache-Control"),
	}, what)
	schema, err := document().schema(res, kind)
	if assert.NoError(a.t, err, what) && schema != nil && res.Request.Method != "HEAD" {
		value, err := jsonschema.UnmarshalJSON(strings.NewReader(body))
		assert.NoError(a.t, err, what)
		assert.NoError(a.t, schema.Validate(value), what)
		assert.NoError(a.t, json.Unmarshal([]byte(body), &got), what)
	}
	return got
}

// openAPI is the gateway's document.
type openAPI struct {
	mu       sync.Mutex
	tree     any
	compiler *jsonschema.Compiler
}

var document = sync.OnceValue(func() *openAPI {
	d := &openAPI{compiler: jsonschema.NewCompiler()}
	var err error
	if d.tree, err = jsonschema.UnmarshalJSON(strings.NewReader(gateway.OpenAPI)); err == nil {
		err = d.compiler.AddResource("urn:openapi", d.tree)
	}
	if err != nil {
		panic(err)
	}
	return d
})

func (d *openAPI) at(path ...string) any {
	node := d.tree
	for _, name := range path {
		object, _ := node.(map[string]any)
		node = object[name]
	}
	return node
}

var leaseInPath = regexp.MustCompile(`^/leases/[^/]*`)

var serverPrefix = regexp.MustCompile(`^/v1(/keyspaces/[^/]*/(txn|raw))?`)

// schema returns the schema of an answer, or nil if it has none. It fails if the document lacks the answer.
func (d *openAPI) schema(res *http.Response, kind string) (*jsonschema.Schema, error) {
	route, status := serverPrefix.ReplaceAllString(res.Request.URL.Path, ""), strconv.Itoa(res.StatusCode)
	if strings.HasPrefix(route, "/keys/") {
		route = "/keys/{key}"
	}
	if strings.HasPrefix(route, "/consumers/") {
		route = "/consumers/{name}"
	}
	route = leaseInPath.ReplaceAllString(route, "/leases/{id}")
	path := []string{"paths", route, strings.ToLower(res.Request.Method), "responses", status}
	if res.Request.Method == "OPTIONS" && res.StatusCode == 204 {
		return nil, nil
	}
	if d.at(path[:3]...) == nil || d.at(append(path, "$ref")...) != nil { // an unknown route has the usual errors
		path = []string{"components", "responses", status}
	}
	if d.at(path...) == nil || kind != "" && d.at(append(path, "content", kind)...) == nil {
		return nil, fmt.Errorf("the document lacks %v, or its type %q", path, kind)
	}
	if path = append(path, "content", kind, "schema"); d.at(path...) == nil {
		return nil, nil
	}
	for i := range path {
		path[i] = strings.ReplaceAll(path[i], "/", "~1")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.compiler.Compile("urn:openapi#/" + strings.Join(path, "/"))
}

// together runs n functions concurrently, and waits for them.
func together(n int, f func(i int)) {
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { f(i) })
	}
	running.Wait()
}

// ops returns a body with n operations. format gets the index of each.
func ops(n int, format string) string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprintf(format, i)
	}
	return `{"ops":[` + strings.Join(list, ",") + `]}`
}
