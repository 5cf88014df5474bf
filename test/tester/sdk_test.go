//go:build clients

package tester

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// TestSeedsInSDKs gives the programs that a seed draws for package shoal to the clients in sdk/.
func TestSeedsInSDKs(t *testing.T) {
	require.FileExists(t, "../../sdk/typescript/dist/test/tester.js", "run sdk/check.sh first")
	campaign{
		start: withProxy(processes(process.Binary(t))), adapt: translate, first: 1, last: math.MaxUint64,
		duration: time.Minute, without: []string{"huge", "bank", "rate", "previous", "many-regions"}, never: []string{httpClient},
		slowness: 2,
	}.run(t)
}

func translate(p *Plan) {
	const mostCopies = 8
	languages := []string{pythonClient, asyncioClient, typescriptClient}
	p.Cluster.Proxy = p.Seed%2 == 0 && !p.Cluster.TLS
	for i := range p.Programs {
		program := &p.Programs[i]
		if program.Client != goClient {
			continue
		}
		program.Client = languages[(int(p.Seed)+i)%len(languages)]
		for i, t := range program.Threads {
			program.Threads[i].Copies = min(t.Copies, mostCopies)
		}
	}
	p.eachCall(func(c *Call) {
		if c.Op == "view" { // a snapshot has no method that writes
			c.Steps = slices.DeleteFunc(slices.Clone(c.Steps), func(s Step) bool { return s.Op == "put" })
		}
	})
}

// proxied is a cluster with nginx before its gateway.
type proxied struct {
	Cluster
	url string
}

func (c proxied) Access() Access {
	a := c.Cluster.Access()
	a.Proxy = c.url
	return a
}

func withProxy(start Starter) Starter {
	return func(t testing.TB, s Shape, logs string) Cluster {
		c := start(t, s, logs)
		if !s.Proxy {
			return c
		}
		return proxied{c, startNginx(t, strings.TrimPrefix(c.Access().HTTP, "http://"), logs)}
	}
}

// startNginx uses the settings of the manual, and returns the URL. The clients wait until it listens.
func startNginx(t testing.TB, gateway, logs string) string {
	bin, err := exec.LookPath("nginx")
	if err != nil {
		bin = "/usr/sbin/nginx"
	}
	require.FileExists(t, bin, "install nginx, as .ci/install does")
	manual, err := os.ReadFile("../../docs/use/http.md")
	require.NoError(t, err)
	dir, addr := t.TempDir(), process.FreeAddresses(t, 1)[0]
	settings := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindStringSubmatch(string(manual))[1]
	settings = regexp.MustCompile(`(server [\d.]+:8379([^;]*); )+`).ReplaceAllString(settings, "server "+gateway+"$2; ")
	require.NotContains(t, settings, "server 10.", "nginx must not contact the addresses of the manual")
	settings = strings.Replace(settings, "listen 8080", "listen "+addr, 1)
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		settings += fmt.Sprintf("%s_temp_path %s;\n", kind, kind)
	}
	// A single process keeps its user, but nginx looks up the one for workers, whose default may not exist.
	save(dir, "nginx.conf", []byte("daemon off; master_process off; user root root; pid nginx.pid; error_log stderr;\n"+
		"events { worker_connections 1000; } http { access_log off;\n"+settings+"}\n"))
	process.Start(t, filepath.Join(logs, "nginx.log"), bin, "-e", "stderr", "-p", dir, "-c", "nginx.conf")
	return "http://" + addr
}
