//go:build e2e

package gateway

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// testBulkLoad loads rows beside watchers. The manual's lasting watches must show the rows, although a proxy
// has failed before. A watcher of another region must continue, although it shares their feed.
func testBulkLoad(t *testing.T, p pair) {
	p.Split("config/m")
	p.a.put("config/a", "before")
	other := p.a.watch("key=config/a")
	recipes := []*process.Process{lastingWatch(t, p.a, "python", "python3"), lastingWatch(t, p.a, "js", "node")}
	shown := func(value string) {
		for _, r := range recipes {
			require.Eventually(t, func() bool { return strings.Contains(r.Output(), "'"+value+"'") }, testTimeout, often, value)
		}
	}
	shown("before")
	file := filepath.Join(t.TempDir(), "rows.csv")
	require.NoError(t, os.WriteFile(file, []byte("key,value\nconfig/row,loaded\n"), 0o600))
	p.Run("ctl", "kv", "import", file, "--ingest")
	shown("loaded")
	p.a.put("config/a", "after")
	shown("after")
	require.Equal(t, []string{"config/a=after"}, pairs(other.until(hasChanges).Changes))
	p.a.put("config/binary", "\xff") // its key arrives as base64 too
	shown("config/binary")
}

// lastingWatch starts the manual's second recipe in a language, behind a proxy that answers its first watch
// with 502. It returns when the program watches again.
func lastingWatch(t *testing.T, a api, language, interpreter string) *process.Process {
	bin, err := exec.LookPath(interpreter)
	if err != nil {
		t.Skip("needs " + interpreter)
	}
	target, err := url.Parse(a.root)
	require.NoError(t, err)
	var watches atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/watch" {
			if n := watches.Add(1); n == 1 {
				w.WriteHeader(http.StatusBadGateway)
				return
			}
		}
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)

	page, err := os.ReadFile("../../../docs/use/http.md")
	require.NoError(t, err)
	text := regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(page), -1)[1][1]
	file := filepath.Join(t.TempDir(), "recipe")
	if language == "js" {
		file += ".mjs"
		installEventSource(t, filepath.Dir(file))
	}
	require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, "http://127.0.0.1:8379", proxy.URL)), 0o600))
	program := process.Start(t, file+".log", bin, file)
	t.Cleanup(program.Kill)
	require.Eventually(t, func() bool { return watches.Load() > 1 }, testTimeout, often, "%s reconnects", language)
	return program
}

func installEventSource(t *testing.T, dir string) {
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("needs npm")
	}
	out, err := exec.CommandContext(t.Context(), "npm", "install", "--prefix", dir, "--prefer-offline", "--ignore-scripts",
		"--no-audit", "--no-fund", "--no-update-notifier", "eventsource@3.0.7", "eventsource-parser@3.0.6").CombinedOutput()
	require.NoError(t, err, string(out))
}
