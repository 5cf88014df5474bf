package bundle

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// goneServer returns the address of a server that has ended.
func goneServer() string {
	s := httptest.NewServer(http.NotFoundHandler())
	defer s.Close()
	return strings.TrimPrefix(s.URL, "http://")
}

func write(t *testing.T, o Options) (map[string]string, Summary, error) {
	t.Helper()
	return writeFrom(t, goneServer(), o)
}

func writeFrom(t *testing.T, scheduler string, o Options) (map[string]string, Summary, error) {
	t.Helper()
	pd, err := pdapi.New(scheduler)
	require.NoError(t, err)
	o.PD, o.Tell = pd, func(line string) { t.Log(line) }
	var out bytes.Buffer
	has, err := Write(t.Context(), &out, o)
	if err != nil {
		return nil, has, err
	}
	z, err := zip.NewReader(bytes.NewReader(out.Bytes()), int64(out.Len()))
	require.NoError(t, err)
	content := make(map[string]string)
	for _, f := range z.File {
		r, err := f.Open()
		require.NoError(t, err)
		text, err := io.ReadAll(r)
		require.NoError(t, err)
		content[f.Name] = string(text)
	}
	return content, has, nil
}

// Without schedulers, a store names the others. A store that does not know a request still answers the next
// ones, and the others do not wait for one that hangs or is gone.
func TestStoresWithoutSchedulers(t *testing.T) {
	gone, done := goneServer(), make(chan struct{})
	hangs := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-done }))
	defer hangs.Close()
	defer close(done)
	var answers map[string]string
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, ok := answers[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		_, _ = io.WriteString(w, text)
	}))
	defer store.Close()
	address := strings.TrimPrefix(store.URL, "http://")
	answers = map[string]string{
		"/recover/scheduler": `{"cluster_id":1,"store_id":4,"stores":[{"id":4,"status_address":"` + address +
			`"},{"id":5,"status_address":"` + gone + `"},{"id":6,"status_address":"` + strings.TrimPrefix(hangs.URL, "http://") +
			`"}]}`,
		"/config": `{"a":1}`, "/metrics": "m 1\n", "/debug/stacks": "goroutine 1\n",
		"/recover": `[{"store":4,"peer":7,"region":{"id":2,"start_key":"YWI=","end_key":"YWM="}},{"store":4,"peer":8,"region":{"id":3,"start_key":"YWM="}}]`,
	}
	// The timeout ends the wait for the store that hangs, but on a busy machine also for the others.
	opts := Options{Stores: []string{address}, Timeout: 200 * time.Millisecond}
	content, has, err := write(t, opts)
	for opts.Timeout < 10*time.Second && (err != nil || strings.Count(fmt.Sprint(has.Missing), "deadline exceeded") > 1) {
		opts.Timeout *= 4
		content, has, err = write(t, opts)
	}
	require.NoError(t, err)
	require.Equal(t, "{\n  \"a\": 1\n}", content["store-4/config.json"])
	require.NotContains(t, content["store-4/regions.ndjson"], "YW")
	require.Regexp(t, `"start_key":"key-0\+\w{12}","end_key":"(key-0\+\w{12})".*\n.*"start_key":"key-0\+\w{12}"`,
		content["store-4/regions.ndjson"])
	require.Len(t, content, 5)
	require.Equal(t, 5, has.Files)
	why := make(map[string]string)
	for _, m := range has.Missing {
		why[m.Of] = strings.Join(m.Files, " ") + ": " + m.Why
	}
	require.Equal(t, "store-4/log.txt: it answers 404: 404 page not found", why["store 4 at "+address])
	require.Contains(t, why["store 5 at "+gone], "store-5/config.json store-5/log.txt store-5/stacks.txt")
	require.Contains(t, why["store 5 at "+gone], "connection refused")
	require.Contains(t, why["store 6 at "+strings.TrimPrefix(hangs.URL, "http://")], "context deadline exceeded")
}

func TestThePrefixesOfGrantsAreHidden(t *testing.T) {
	scheduler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/upgrade") {
			http.NotFound(w, r)
			return
		}
		_, _ = io.WriteString(w, `{"level":7,"access":{"mode":"enforced","grants":[`+
			`{"certificate":"shop","right":"read","prefix":"7365637265742f"}]}}`)
	}))
	defer scheduler.Close()
	content, _, err := writeFrom(t, scheduler.URL, Options{Timeout: time.Minute})
	require.NoError(t, err)
	require.NotContains(t, fmt.Sprint(content), "7365637265742f")
	require.Regexp(t, `(?s)"level": 7.*"mode": "enforced".*"certificate": "shop".*"prefix": "key-0\+\w{12}"`,
		content["cluster/builds.json"])
}

func TestNobodyAnswers(t *testing.T) {
	_, _, err := write(t, Options{Timeout: time.Second})
	require.ErrorContains(t, err, "no scheduler and no store answers: the scheduler cannot be reached at")
}

func TestPseudonyms(t *testing.T) {
	h := newHider()
	for _, key := range []string{"", "b", "b", "d", "c", "f"} { // c is a boundary of an overlapping region
		h.boundary([]byte(key))
	}
	for key, want := range map[string]string{
		"": `^$`, "b": `^key-1$`, "d": `^key-2$`, "f": `^key-3$`, "a": `^key-0\+\w{12}$`, "c": `^key-1\+`, "g": `^key-3\+`,
	} {
		require.Regexp(t, want, h.key([]byte(key)), key)
		require.Equal(t, h.key([]byte(key)), h.key([]byte(key)))
	}
	require.NotEqual(t, h.key([]byte("a")), h.key([]byte("aa")))
	other := newHider()
	require.NotEqual(t, h.key([]byte("a")), other.key([]byte("a")), "nobody can try out keys")

	h.ruleNames([]*placement.Rule{
		{ID: "replicas-b-d", StartKey: []byte("b"), EndKey: []byte("d")},
		{ID: "replicas-b-d0", StartKey: []byte("b"), EndKey: []byte("f")},
		{ID: "b"},
	}, "replicas-")
	require.Equal(t, "pd/replicas-key-1-key-3, pd/replicas-key-1-key-2 and b: from key ? on",
		string(h.sentences([]byte("pd/replicas-b-d0, pd/replicas-b-d and b: from key 6162 on"))))
}
