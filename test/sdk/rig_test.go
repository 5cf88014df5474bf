//go:build clients

// Package sdk runs the same steps in Shoal's clients for Go, Python and TypeScript, on real clusters. Each
// client has a driver, which performs a step and returns a trace of what it has read. `make test-sdk`
// prepares the drivers.
package sdk

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// timeout limits each wait for a condition, which is checked at this interval.
const timeout, often = 2 * time.Minute, 20 * time.Millisecond

// step is a call of a client. The drivers of the other languages get it as JSON.
type step struct {
	Op string `json:"op"`
	// A scan has its prefix in Key, and its start in Value.
	Key     []byte   `json:"key,omitempty"`
	Value   []byte   `json:"value,omitempty"`
	End     []byte   `json:"end,omitempty"`
	Keys    [][]byte `json:"keys,omitempty"`
	N       int64    `json:"n,string"`
	Steps   []step   `json:"steps,omitempty"`
	Reverse bool     `json:"reverse,omitempty"`
	Limit   int      `json:"limit,omitempty"`
	// Cursor is that of a page. The trace of a page ends with the next cursor.
	Cursor string `json:"cursor,omitempty"`
	// Break leaves the loop of a scan after its first row.
	Break bool `json:"break,omitempty"`
	// Timeout is the call's own, in milliseconds. Only an update, an unlock and an outlast have one.
	Timeout int64 `json:"timeout,omitempty"`
}

func update(steps ...step) step { return step{Op: "update", Steps: steps} }
func view(steps ...step) step   { return step{Op: "view", Steps: steps} }

// viewMarked reads at the timestamp of the last mark.
func viewMarked(steps ...step) step { return step{Op: "viewMarked", Steps: steps} }

// meanwhile performs its steps outside the transaction, during its first run.
func meanwhile(steps ...step) step { return step{Op: "meanwhile", Steps: steps} }

// ignore drops the error of its steps.
func ignore(steps ...step) step { return step{Op: "ignore", Steps: steps} }

func get(key string) step          { return step{Op: "get", Key: []byte(key)} }
func put(key, value string) step   { return step{Op: "put", Key: []byte(key), Value: []byte(value)} }
func remove(key string) step       { return step{Op: "delete", Key: []byte(key)} }
func add(key string, n int64) step { return step{Op: "add", Key: []byte(key), N: n} }
func scan(prefix string) step      { return step{Op: "scan", Key: []byte(prefix)} }

// The drivers of earlier releases lack the following steps, and ignore Timeout.

func within(d time.Duration, s step) step { s.Timeout = d.Milliseconds(); return s }

// outlast waits for a time in each run of a transaction but the first.
func outlast(d time.Duration) step { return within(d, step{Op: "outlast"}) }

func deleteRange(prefix string) step { return step{Op: "deleteRange", Key: []byte(prefix)} }
func putWithTTL(key string) step     { return step{Op: "putWithTTL", Key: []byte(key), Value: []byte("1")} }
func addWithTTL(key string) step     { return step{Op: "addWithTTL", Key: []byte(key)} }
func lock(key string) step           { return step{Op: "lock", Key: []byte(key)} }

// unlock releases the last lock, and closeDB closes the driver's DB.
var unlock, closeDB = step{Op: "unlock"}, step{Op: "close"}

// watchKey is watch for one key.
func watchKey(key string, after int64) step {
	return step{Op: "watch", Keys: getMany(key).Keys, N: after}
}

func getMany(keys ...string) step {
	s := step{Op: "getMany"}
	for _, key := range keys {
		s.Keys = append(s.Keys, []byte(key))
	}
	return s
}

// transfer reads two numbers, and writes both.
func transfer(from, to string, n int64) step {
	return step{Op: "transfer", Keys: getMany(from, to).Keys, N: n}
}

// watch traces the values of a prefix after a timestamp, until a deletion.
func watch(prefix string, after int64) step { return step{Op: "watch", Key: []byte(prefix), N: after} }

// mark remembers the timestamp of a transaction, and pause calls the test.
var mark, pause = step{Op: "mark"}, step{Op: "pause"}

// driver performs a step. Its trace has each value that was read, "absent", key=value for each row of a scan,
// and at the end "!" with the kind of an error, after the key of a conflict.
type driver func(s step, atPause func()) []string

// overHTTP are the clients that use gateways, and languages all clients.
var (
	overHTTP  = []string{"python", "asyncio", "typescript"}
	languages = append([]string{"go"}, overHTTP...)
)

// inCheckout returns the absolute path of a file that must exist.
func inCheckout(t *testing.T, path string) string {
	path, err := filepath.Abs(filepath.Join("../..", path))
	require.NoError(t, err)
	_, err = os.Stat(path)
	require.NoError(t, err, "run sdk/check.sh first")
	return path
}

// clients is a directory like sdk/, in which the package for TypeScript is built.
type clients string

func presentClients(t *testing.T) clients { return clients(inCheckout(t, "sdk")) }

func (c clients) path(file string) string { return filepath.Join(string(c), file) }

func (c clients) python(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), inCheckout(t, "bin/sdk/venv/bin/python"), append([]string{"-B"}, args...)...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+c.path("python/src"))
	return cmd
}

func (c clients) node(t *testing.T, file string, args ...string) *exec.Cmd {
	return exec.CommandContext(t.Context(), "node", append([]string{c.path("typescript/dist/test/" + file)}, args...)...)
}

// target is what a driver connects to.
type target struct {
	cluster  *process.Cluster
	urls     []string
	keyspace string
	timeout  time.Duration
	// tls is for a cluster with TLS.
	tls rpc.Files
}

func (to target) driver(t *testing.T, language string) driver {
	return presentClients(t).driver(t, to, language)
}

func (c clients) driver(t *testing.T, to target, language string) driver {
	args := []string{strings.Join(to.urls, ","), to.keyspace, strconv.Itoa(int(to.timeout.Seconds()))}
	script := c.path("python/tests/driver.py")
	switch language {
	case "python":
		return to.drive(t, c.python(t, append([]string{script, "blocking"}, args...)...))
	case "asyncio":
		return to.drive(t, c.python(t, append([]string{script, "asyncio"}, args...)...))
	case "typescript":
		return to.drive(t, c.node(t, "driver.js", args...))
	}
	return goDriver(t, to)
}

// drive starts a driver, which answers each line with its trace, and with null at each pause.
func (to target) drive(t *testing.T, cmd *exec.Cmd) driver {
	cmd.Env = append(cmd.Environ(), "SHOAL_CA="+to.tls.CA, "SHOAL_CERT="+to.tls.Cert, "SHOAL_KEY="+to.tls.Key)
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	cmd.Stderr = t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	steps, traces := json.NewEncoder(in), json.NewDecoder(out)
	return func(s step, atPause func()) (texts []string) {
		defer time.AfterFunc(2*timeout, func() { _ = cmd.Process.Kill() }).Stop()
		var trace [][]byte
		for err := steps.Encode(s); ; err = steps.Encode(nil) {
			if err == nil {
				err = traces.Decode(&trace)
			}
			if err != nil {
				return []string{"!the driver has ended: " + err.Error()}
			}
			if trace != nil {
				break
			}
			atPause()
		}
		for _, entry := range trace {
			texts = append(texts, string(entry))
		}
		return texts
	}
}

// quickStores returns flags with which stores confirm grants and safe points soon.
func quickStores(t *testing.T, settings ...string) []string {
	file := filepath.Join(t.TempDir(), "store.toml")
	settings = append(settings, `raftstore.pd-store-heartbeat-tick-interval = "300ms"`)
	require.NoError(t, os.WriteFile(file, []byte(strings.Join(settings, "\n")), 0o600))
	return []string{"--config", file}
}

type gateway struct {
	*process.Process
	addr, url string
}

func launchGateway(t *testing.T, c *process.Cluster, flags ...string) gateway {
	addr := process.FreeAddresses(t, 1)[0]
	args := append([]string{"http", "--pd", c.PD(), "--addr", addr, "--drain", "0s"}, flags...)
	return gateway{process.Start(t, filepath.Join(t.TempDir(), "gateway.log"), c.Scheduler.Bin, args...), addr, "http://" + addr}
}

func startGateway(t *testing.T, c *process.Cluster) gateway {
	g := launchGateway(t, c)
	require.Eventually(t, func() bool { return g.status("/health") == http.StatusOK }, timeout, often)
	return g
}

// status returns 0 if a GET has no answer.
func (g gateway) status(path string) int {
	res, err := http.Get(g.url + path)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return res.StatusCode
}

// succeeds runs a command, and returns its standard output.
func succeeds(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	require.NoError(t, err, "%v\n%s", cmd.Args, out)
	return string(out)
}
