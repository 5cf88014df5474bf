// Package monitoring tests the Grafana board and the Prometheus alerts of etc/ against the metrics of a
// running cluster, with the code by which Prometheus itself evaluates them.
package monitoring

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const root = "../.."

// cluster is a playground with one scheduler, three stores and a gateway.
type cluster struct{ bin, pd, gateway string }

// binary returns the program that SHOAL_BIN names, or builds it.
func binary(t *testing.T, dir string) string {
	if bin := os.Getenv("SHOAL_BIN"); bin != "" {
		return bin
	}
	bin := filepath.Join(dir, "shoal")
	build := exec.Command("go", "build", "-o", bin, "./cmd/shoal")
	build.Dir = root
	out, err := build.CombinedOutput()
	require.NoError(t, err, string(out))
	return bin
}

func startCluster(t *testing.T) *cluster {
	dir := t.TempDir()
	c := &cluster{bin: binary(t, dir)}
	settings := filepath.Join(dir, "store.toml")
	require.NoError(t, os.WriteFile(settings, []byte("raftstore.pd-store-heartbeat-tick-interval = \"1s\"\n"), 0o600))
	cmd := exec.Command(c.bin, "playground", "--data-dir", filepath.Join(dir, "data"), "--port-offset", freeOffset(t),
		"--kv.config", settings)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(t, cmd.Wait())
	})
	lines := bufio.NewScanner(stdout)
	for ready := false; !ready; c.pd, ready = strings.CutPrefix(lines.Text(), "ready: ") {
		require.True(t, lines.Scan(), "the playground has ended")
	}
	for found := false; !found; _, c.gateway, found = strings.Cut(strings.TrimSuffix(lines.Text(), "/v1/scan"), "curl http://") {
		require.True(t, lines.Scan() && !strings.Contains(lines.Text(), "Ctrl-C"), "the playground has no gateway")
	}
	go func() { _, _ = io.Copy(io.Discard, stdout) }()
	return c
}

// freeOffset finds an offset at which all ports of a playground are free, also those of added stores. They lie
// below the ports of rpc.FreeAddresses and of outgoing connections, which other tests take at any time.
func freeOffset(t *testing.T) string {
	const first, width, count = 300, 40, 13
	for i := range count {
		offset := first + (os.Getpid()+i)%count*width
		if areFree(2379+offset, 6) && areFree(8379+offset, 1) && areFree(20160+offset, width) {
			return strconv.Itoa(offset)
		}
	}
	t.Fatal("no free ports")
	return ""
}

func areFree(first, n int) bool {
	for port := first; port < first+n; port++ {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			return false
		}
		_ = l.Close() // it has accepted nothing
	}
	return true
}

// run runs a command of shoal with the cluster.
func (c *cluster) run(t *testing.T, args ...string) {
	cmd := exec.Command(c.bin, args...)
	cmd.Env = append(os.Environ(), "SHOAL_PD="+c.pd)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%v: %s", args, out)
}

func page(t *testing.T, url string) []byte {
	res, err := (&http.Client{Timeout: 30 * time.Second}).Get(url)
	require.NoError(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, res.StatusCode, string(text))
	return text
}

// scrape reads the metrics of all processes, as Prometheus does with the jobs of prometheus.yml.
func (c *cluster) scrape(t *testing.T, jobs jobs) samples {
	var list struct {
		Stores []struct {
			Store struct {
				Status string `json:"status_address"`
			} `json:"store"`
		} `json:"stores"`
	}
	require.NoError(t, json.Unmarshal(page(t, "http://"+c.pd+"/pd/api/v1/stores"), &list))
	all := make(samples)
	all.add(t, page(t, "http://"+c.pd+"/metrics"), jobs.scheduler, c.pd)
	all.add(t, page(t, "http://"+c.gateway+"/metrics"), "shoal-http", c.gateway)
	for _, s := range list.Stores {
		all.add(t, page(t, "http://"+s.Store.Status+"/metrics"), jobs.store, s.Store.Status)
	}
	return all
}
