//go:build e2e

package main

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/bench"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/capture"
)

// With this variable set, the test binary runs as shoal, and so do the processes that its playground starts.
const asShoal = "SHOAL_TEST_AS_SHOAL"

func TestMain(m *testing.M) {
	if os.Getenv(asShoal) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func shoal(args ...string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), asShoal+"=1")
	return cmd
}

// must runs a command that must succeed, and returns its output.
func must(t *testing.T, args ...string) string {
	t.Helper()
	out, err := shoal(args...).CombinedOutput()
	require.NoError(t, err, "%v: %s", args, out)
	return string(out)
}

// putFirst writes the first raw key of a cluster.
func putFirst(t *testing.T, pd, key, value string) {
	t.Helper()
	require.Equal(t, "OK\n", must(t, "ctl", "--pd", pd, "kv", "put", key, value, "--txn=false"))
}

// cluster is a running playground.
type cluster struct {
	t    *testing.T
	cmd  *exec.Cmd
	pd   string
	text capture.Buffer
}

func (c *cluster) printed() string { return c.text.String() }

func (c *cluster) waitFor(pattern string) []string {
	c.t.Helper()
	re := regexp.MustCompile(pattern)
	require.Eventually(c.t, func() bool { return re.MatchString(c.printed()) }, time.Minute, 10*time.Millisecond, pattern)
	return re.FindStringSubmatch(c.printed())
}

func startCluster(t *testing.T, dir string, flags ...string) *cluster {
	t.Helper()
	args := append([]string{"playground", "--data-dir", dir, "--port-offset", strconv.Itoa(freeOffset(t))}, flags...)
	c := &cluster{t: t, cmd: shoal(args...)}
	c.cmd.Stdout, c.cmd.Stderr = &c.text, &c.text
	require.NoError(t, c.cmd.Start())
	t.Cleanup(func() {
		if c.cmd.ProcessState == nil { // the test failed earlier; the children end with their parent
			_ = c.cmd.Process.Kill()
			_ = c.cmd.Wait()
		}
		if t.Failed() {
			t.Log(c.printed())
		}
	})
	c.pd = c.waitFor(`(?m)^ready: (\S+)$`)[1]
	return c
}

// stop asks the cluster to stop, and checks that it stops without reaching any of its timeouts.
func (c *cluster) stop() {
	c.t.Helper()
	began := time.Now()
	require.NoError(c.t, c.cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(c.t, c.cmd.Wait(), "a cluster that was asked to stop has not failed")
	require.Less(c.t, time.Since(began), 15*time.Second)
}

// freeOffset finds an offset at which all ports of a playground are free, also those of added stores. They lie
// below the ports of rpc.FreeAddresses and of outgoing connections, which other tests take at any time.
func freeOffset(t *testing.T) int {
	const first, width, count = 300, 40, 13
	for i := range count {
		offset := first + (os.Getpid()+i)%count*width
		if areFree(2379+offset, 6) && areFree(8379+offset, 1) && areFree(20160+offset, width) {
			return offset
		}
	}
	t.Fatal("no free ports")
	return 0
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

// TestANewcomersHour uses raw keys with real processes, kills a store, and starts the cluster again
// later.
func TestANewcomersHour(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	c := startCluster(t, dir)
	ctl := func(args ...string) string { return must(t, append([]string{"ctl", "--pd", c.pd}, args...)...) }

	putFirst(t, c.pd, "hello", "world")
	require.Equal(t, "world\n", ctl("kv", "get", "hello"))
	require.Equal(t, "OK\n", ctl("kv", "put", "--read-as", "hex", "68656c7000", "00ff"))
	require.Contains(t, ctl("kv", "scan", "--prefix", "hel"), `help\x00 │ \x00\xff`)
	require.JSONEq(t, `[{"key":"help\\x00","encoding":"escaped"},{"key":"hello","encoding":"escaped"}]`,
		ctl("kv", "scan", "i", "--reverse", "--keys-only", "-o", "json"))
	require.Equal(t, "OK\n", ctl("kv", "del", "hello", "never-there"))
	out, err := shoal("ctl", "--pd", c.pd, "kv", "get", "hello").CombinedOutput()
	require.Error(t, err)
	require.Equal(t, "Error: there is no key 'hello'; `shoal ctl --pd "+c.pd+" kv scan 'hello' --limit 5` shows the next ones\n",
		string(out))

	var stores []api.Store
	require.NoError(t, json.Unmarshal([]byte(ctl("store", "-o", "json")), &stores))
	require.Len(t, stores, 3)
	var regions []api.Region
	require.NoError(t, json.Unmarshal([]byte(ctl("region", "-o", "json")), &regions))
	require.Len(t, regions[0].Peers, 3)

	c.killUnderLoad("store-2")
	require.Equal(t, "OK\n", ctl("kv", "put", "day", "one"))
	c.stop()

	c = startCluster(t, dir)
	require.Equal(t, "one\n", ctl("kv", "get", "day"))
	must(t, strings.Fields(c.waitFor(`try  \S+ (ctl .*)\n`)[1])...) // the hint suits a cluster of raw keys too
	c.stop()
}

// TestOneProcessOrMany moves a cluster from several processes into one and back: the data stays the same.
func TestOneProcessOrMany(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	for i, flags := range [][]string{{"--in-process"}, nil, {"--in-process"}} {
		c := startCluster(t, dir, flags...)
		if i > 0 {
			require.Equal(t, "here\n", must(t, "ctl", "--pd", c.pd, "kv", "get", fmt.Sprint(i-1)))
		}
		must(t, "ctl", "--pd", c.pd, "kv", "put", fmt.Sprint(i), "here")
		c.stop()
	}
}

// killUnderLoad kills a store while clients read and write, starts it again with its saved command line, and
// checks that no write is lost.
func (c *cluster) killUnderLoad(name string) {
	t := c.t
	t.Helper()
	pid, err := strconv.Atoi(c.waitFor(name + ` +│ +(\d+) │`)[1])
	require.NoError(t, err)
	type outcome struct {
		result *bench.Result
		err    error
	}
	finished := make(chan outcome, 1)
	go func() {
		r, err := bench.RunRaw(t.Context(), bench.Raw{
			Options:  bench.Options{PD: c.pd, Clients: 8, Duration: 6 * time.Second, Prefix: "load/"},
			Workload: bench.Mixed, ValueSize: 64, Keys: 200, Check: true,
		})
		finished <- outcome{r, err}
	}()
	loaded := func() bool {
		out, err := shoal("ctl", "--pd", c.pd, "kv", "get", "load/000000000199").CombinedOutput()
		return err == nil && len(out) > 0
	}
	require.Eventually(t, loaded, time.Minute, 100*time.Millisecond)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	again := c.waitFor(`(?s)` + name + ` \(pid \d+\) died: signal: killed.*start it again with: [^\n]* (store --[^\n]+)\n`)[1]

	cmd := shoal(strings.Fields(again)...)
	require.NoError(t, cmd.Start())
	defer func() {
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(t, cmd.Wait())
	}()
	o := <-finished
	require.NoError(t, o.err)
	require.NoError(t, o.result.Check.Err(), "%v", o.result.Check)
	require.Zero(t, o.result.Total.Errors, o.result.FirstError)
	require.Positive(t, o.result.Total.Operations)
}

// TestAStoreWithoutASchedulerCanBeStopped checks that the first signal ends the wait for a scheduler.
func TestAStoreWithoutASchedulerCanBeStopped(t *testing.T) {
	log := filepath.Join(t.TempDir(), "store.log")
	cmd := shoal("store", "--pd", closedPort(t), "--addr", "127.0.0.1:0", "--status-addr", "127.0.0.1:0", "--data-dir",
		t.TempDir(), "-f", log)
	require.NoError(t, cmd.Start())
	require.Eventually(t, func() bool {
		text, err := os.ReadFile(log)
		return err == nil && strings.Contains(string(text), "starting a store")
	}, 30*time.Second, 10*time.Millisecond)
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, cmd.Wait())
}

func TestAGetWithoutAClusterEndsWithTwo(t *testing.T) {
	var exit *exec.ExitError
	require.ErrorAs(t, shoal("ctl", "--pd", closedPort(t), "kv", "get", "k").Run(), &exit)
	require.Equal(t, 2, exit.ExitCode())
}

func TestMistakesEndWithOne(t *testing.T) {
	for want, args := range map[string][]string{
		"\"no-such-command\" is not a command of": {"no-such-command"},
		"(did you mean raftstore.prevote?)": {
			"store", "--config-check", "-C",
			sample(t, "[raftstore]\nprevot = true"),
		},
		"cannot be reached":                        {"ctl", "--pd", closedPort(t), "kv", "put", "k", "v"},
		"--workload is \"erase\"":                  {"bench", "raw", "--workload", "erase"},
		"client-urls has \"x\"; each must be http": {"scheduler", "--client-urls", "x"},
	} {
		out, err := shoal(args...).CombinedOutput()
		var exit *exec.ExitError
		require.ErrorAs(t, err, &exit, "%v", args)
		require.Equal(t, 1, exit.ExitCode(), "%v", args)
		require.Contains(t, string(out), want)
		require.NotContains(t, string(out), "goroutine", "an error is no crash")
	}
}

// closedPort returns a loopback address on which nothing listens: the test has opened and closed the port.
func closedPort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	return l.Addr().String()
}

func TestHelpIsThere(t *testing.T) {
	require.Contains(t, must(t), "shoal playground")
	require.Contains(t, must(t, "-V"), "Release Version:")
	require.Equal(t, must(t, "-V"), must(t, "version"))
	require.Contains(t, must(t, "ctl", "kv", "get", "--help"), "Usage:")
}

// cobra writes these scripts to standard output, so the test needs a process.
func TestCompletionScripts(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		require.Contains(t, must(t, "completion", shell), "shoal")
	}
}
