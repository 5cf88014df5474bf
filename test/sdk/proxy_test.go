//go:build clients

package sdk

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// request is one that a proxy has received, and reply an answer to it.
type (
	request struct {
		method, uri string
		body        []byte
	}
	reply struct {
		status int
		header http.Header
		body   []byte
	}
)

func (r request) isCommit() bool { return strings.Contains(r.uri, "/atomic?") }

// to sends a request to a gateway. It returns nil if there is no answer.
func (r request) to(ctx context.Context, g gateway) *reply {
	req, err := http.NewRequestWithContext(ctx, r.method, g.url+r.uri, bytes.NewReader(r.body))
	if err != nil {
		return nil
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return nil
	}
	return &reply{res.StatusCode, res.Header, body}
}

// startProxy returns the URL of a server that closes the connection if serve returns nil.
func startProxy(t *testing.T, serve func(context.Context, request) *reply) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		answer := serve(r.Context(), request{r.Method, r.RequestURI, body})
		if answer == nil {
			panic(http.ErrAbortHandler)
		}
		maps.Copy(w.Header(), answer.header)
		w.WriteHeader(answer.status)
		_, _ = w.Write(answer.body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func refusal(status int, code string) *reply {
	return &reply{status: status, body: []byte(`{"error":"a refusal of the test","code":"` + code + `"}`)}
}

// fate is what happens to a copy of a commit: whether it reaches the gateway, and what its client gets.
type fate struct {
	arrives bool
	answer  *reply
}

// TestOnlyAFinalAnswerEndsACommit answers the copies of an addition as gateways and proxies may.
func TestOnlyAFinalAnswerEndsACommit(t *testing.T) {
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 1)
	g := startGateway(t, c)
	lost, busy, denied := fate{arrives: true}, fate{answer: refusal(429, "busy")}, fate{answer: refusal(403, "denied")}
	page := func(status int) fate { return fate{true, &reply{status: status, body: []byte("<html>")}} }
	cases := []struct {
		name  string
		fates []fate
		// With forever, all later copies have the last fate. Otherwise the proxy passes them.
		forever bool
		trace   []string
		value   string
	}{
		{"lost request", []fate{{}}, false, nil, "1"},
		{"refusals after a lost answer", []fate{lost, busy, denied, {answer: refusal(503, "unavailable")}}, false, nil, "1"},
		{"refusal of a proxy's own repetition", []fate{{true, busy.answer}}, false, nil, "1"},
		{"pages of a proxy", []fate{page(502), page(200)}, false, nil, "1"},
		{"page of a proxy that has given up", []fate{page(499)}, false, nil, "1"},
		{"denied at once", []fate{denied}, true, []string{"!Denied"}, "absent"},
		{"busy until the timeout", []fate{busy}, true, []string{"!Throttled"}, "absent"},
		{"denied after busy", []fate{busy, denied}, true, []string{"!Denied"}, "absent"},
		{"denied after a lost answer", []fate{lost, denied}, true, []string{"!Undetermined"}, "1"},
		{"too old after a lost answer", []fate{lost, {answer: refusal(410, "too_old")}}, true, []string{"!Undetermined"}, "1"},
	}
	for _, language := range overHTTP {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			var current, copies atomic.Int32
			url := startProxy(t, func(ctx context.Context, r request) *reply {
				if !r.isCommit() {
					return r.to(ctx, g)
				}
				c, n := cases[current.Load()], int(copies.Add(1))
				if n > len(c.fates) && !c.forever {
					return r.to(ctx, g)
				}
				f := c.fates[min(n, len(c.fates))-1]
				if f.arrives {
					r.to(ctx, g)
				}
				return f.answer
			})
			// The first URL may refuse connections, so the client must move to the other one.
			run := target{cluster: c, urls: []string{"http://" + process.FreeAddresses(t, 1)[0], url}, timeout: 12 * time.Second}.driver(t, language)
			for i, c := range cases {
				current.Store(int32(i))
				copies.Store(0)
				require.Equal(t, c.trace, run(add(language+c.name, 1), nil), c.name)
				require.Equal(t, []string{c.value}, run(get(language+c.name), nil), c.name)
			}
		})
	}
}

// TestTheCostOfATransfer counts HTTP requests, and the raft entries of each region.
func TestTheCostOfATransfer(t *testing.T) {
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 1)
	g := startGateway(t, c)
	var mu sync.Mutex
	var paths []string
	url := startProxy(t, func(ctx context.Context, r request) *reply {
		mu.Lock()
		defer mu.Unlock()
		path, _, _ := strings.Cut(r.uri, "?")
		paths = append(paths, path)
		return r.to(ctx, g)
	})
	to := target{cluster: c, urls: []string{url}, timeout: timeout}
	require.Empty(t, to.driver(t, "go")(update(put("c", "100"), put("d", "100")), nil))
	c.Split("b", "e")
	require.Eventually(t, func() bool { return len(c.Regions()) == 3 }, timeout, often)
	c.WaitSettled()
	applied := func() (indexes []uint64) {
		for _, r := range c.Regions() {
			status, ok := c.RegionOn(0, r.ID)
			require.True(t, ok)
			indexes = append(indexes, status.Log.Applied)
		}
		return indexes
	}
	for _, language := range overHTTP {
		run := to.driver(t, language)
		require.Equal(t, []string{"absent", "absent", "absent"}, run(view(getMany("a", "c0", "z")), nil))
		want := applied()
		want[1]++
		mu.Lock()
		paths = nil
		mu.Unlock()
		require.Empty(t, run(update(transfer("c", "d", 1)), nil))
		require.Eventually(t, func() bool { return applied()[1] >= want[1] }, timeout, often)
		require.Equal(t, want, applied(), language)
		mu.Lock()
		got := paths
		mu.Unlock()
		require.Equal(t, []string{"/v1/batch", "/v1/atomic"}, got, language)
	}
}
