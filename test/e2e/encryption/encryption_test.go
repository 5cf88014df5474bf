//go:build e2e

// Package encryption tests encryption at rest from outside: it searches the files of real processes.
package encryption

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

const (
	// mark begins each key and each value. It has eight bytes, so that the encoding of keys does not divide it.
	mark     = "Zq7xMARK"
	patience = 2 * time.Minute
	poll     = 100 * time.Millisecond
)

func key(i int) []byte { return fmt.Appendf(nil, "%s%05d", mark, i) }

// value does not compress. Every tenth is large enough for a blob file.
func value(i int) []byte {
	v := make([]byte, 100)
	if i%10 == 0 {
		v = make([]byte, 64<<10)
	}
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(v)
	copy(v, mark)
	return v
}

func file(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

type cluster struct {
	*process.Cluster
	t      *testing.T
	client *rawkv.Client
	keys   int // written so far
}

// start starts a cluster that redacts its logs, and whose stores soon compact their raft logs.
func start(t *testing.T, schedulers, stores int, flags ...string) *cluster {
	const redact = "[security]\nredact-info-log = true\n"
	store := file(t, "store.toml", redact+`[storage]
reserve-space = "8MiB"
[raftstore]
raft-log-gc-tick-interval = "200ms"
raft-log-gc-threshold = 20
raft-log-gc-count-limit = 60
pd-store-heartbeat-tick-interval = "1s"
`)
	c := &cluster{t: t, Cluster: process.Setup{
		Schedulers: schedulers, Stores: stores, Flags: flags, StoreFlags: []string{"--config", store},
		SchedulerFlags: []string{"--config", file(t, "scheduler.toml", redact)},
	}.Start(t, process.Binary(t))}
	var err error
	c.client, err = rawkv.NewClient(t.Context(), c.Endpoints(), config.Security{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.client.Close() })
	return c
}

func (c *cluster) write(n int) {
	for end := c.keys + n; c.keys < end; c.keys++ {
		require.Eventually(c.t, func() bool { return c.client.Put(c.t.Context(), key(c.keys), value(c.keys)) == nil },
			patience, time.Millisecond)
	}
}

func (c *cluster) verify() {
	for i := range c.keys {
		got, err := c.client.Get(c.t.Context(), key(i))
		require.NoError(c.t, err)
		require.True(c.t, slices.Equal(value(i), got), "key %d", i)
	}
}

// metric returns the lines of a store's metrics that begin with a name.
func (c *cluster) metric(store int, name string) (lines string) {
	page, _ := c.Request(http.MethodGet, "http://"+c.Status[store]+"/metrics", "")
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, name) {
			lines += line
		}
	}
	return lines
}

// work makes the cluster write users' keys and values to every kind of file, and returns the files that had a
// mark. At full size it searches all the time, which also finds staged files and those that a kill has torn.
func (c *cluster) work() (marked []string) {
	done := make(chan struct{})
	var searching sync.WaitGroup
	searching.Go(func() {
		for ended := false; !ended; {
			select {
			case <-done:
				ended = true
			case <-time.After(size.Pick(time.Hour, poll)):
			}
			marked = slices.Concat(marked, process.Marked(c.t, c.Dir, mark))
			marked = slices.Compact(slices.Sorted(slices.Values(marked)))
		}
	})
	defer searching.Wait()
	defer close(done)
	c.write(100)
	c.divide()
	for round := range size.Pick(1, 5) {
		c.load(round)
		c.killUnderLoad()
		c.fillDisks()
	}
	c.verify()
	return // the deferred calls complete marked
}

// divide makes marked keys the boundaries of regions and rules.
func (c *cluster) divide() {
	c.Split(string(key(50)))
	c.Run("ctl", "placement", "replicas", string(key(20)), string(key(30)), "3")
	c.Run("ctl", "placement", "replicas", mark+"x", mark+"y", "3")
	c.Run("ctl", "placement", "remove", "pd", "replicas-"+mark+"x-"+mark+"y")
	digits := fmt.Sprintf("%X", key(50))
	require.Eventually(c.t, func() bool {
		return slices.ContainsFunc(c.Regions(), func(r process.Region) bool { return r.Start == digits })
	}, patience, poll, "the region is split")
}

// load ingests a table.
func (c *cluster) load(round int) {
	var rows strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&rows, "{\"key\":\"%sbulk%05d\",\"value\":\"%s%d\"}\n", mark, 1000*round+i, mark, i)
	}
	c.Run("ctl", "kv", "import", "--ingest", file(c.t, "rows.ndjson", rows.String()))
}

// killUnderLoad kills a store amid writes. It misses so many that it needs a snapshot.
func (c *cluster) killUnderLoad() {
	c.write(10)
	var killing sync.WaitGroup
	killing.Go(c.Stores[2].Kill)
	c.write(10)
	killing.Wait()
	c.write(180)
	for i := range 2 {
		c.Stores[i].Stop()
		c.Stores[i].Start()
	}
	c.Stores[2].Start()
	c.WaitSettled()
	received := regexp.MustCompile(`receiv.*} [1-9]`)
	require.Eventually(c.t, func() bool {
		return c.CaughtUp(2) && received.MatchString(c.metric(2, "tikv_server_snapshot_transfer_total"))
	}, patience, poll, "the store has received a snapshot")
}

// fillDisks makes all stores full for a moment.
func (c *cluster) fillDisks() {
	c.Run("ctl", "store", "config", "set", "raftstore.capacity", "1MiB")
	full := regexp.MustCompile(`^shoal_store_disk_usage [1-9]`)
	for i := range c.Stores {
		require.Eventually(c.t, func() bool { return full.MatchString(c.metric(i, "shoal_store_disk_usage")) },
			patience, poll, "the disk is full")
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	_ = c.client.Put(ctx, []byte(mark+"refused"), value(0)) // the leader may not know yet
	c.Run("ctl", "store", "config", "reset", "raftstore.capacity")
	c.write(20)
}

// After splits, rules, a bulk load, kills, snapshots and full disks, no file of any process has a user's key
// or value. Without encryption, the same search finds them in every kind of file.
func TestNoMarkInAnyFile(t *testing.T) {
	t.Parallel()
	t.Run("plaintext", func(t *testing.T) {
		t.Parallel()
		c := start(t, 1, 3)
		found := strings.Join(c.work(), "\n") + "\n"
		for _, kind := range []string{`\.seg`, `kv/\d+\.log`, `\.sst`, `\.blob`, `MANIFEST-\d+`, `\.wal`, "snap/db"} {
			require.Regexp(t, kind+"\n", found)
		}
	})
	t.Run("encrypted", func(t *testing.T) {
		t.Parallel()
		c := start(t, 1, 3, "--master-key", testkeys.File(t, "a"))
		require.Empty(t, c.work())
		for _, m := range c.WaitEncrypted("aes256-ctr", "") {
			require.False(t, m.Residue)
		}
		require.Contains(t, c.metric(0, "shoal_encryption_bytes"), `{key="plaintext"} 0`)
		require.Equal(t, "tikv_encryption_is_initialized 1\n", c.metric(0, "tikv_encryption_is_initialized"))
		require.NotContains(t, c.Run("ctl", "health"), "crypt")

		c.Stores[0].Kill()
		refusesWrongKeys(t, c.Stores[0], c.StoreDir(0), "KEYS")
		c.Stores[0].Start()
		c.Scheduler.Kill()
		refusesWrongKeys(t, c.Scheduler, filepath.Join(c.Dir, "scheduler-1"), "")
		c.Scheduler.Start()
		c.WaitSettled()
		c.verify()
		require.Empty(t, process.Marked(t, c.Dir, mark))
		digits, err := os.ReadFile(testkeys.File(t, "a"))
		require.NoError(t, err)
		require.Empty(t, process.Marked(t, c.Dir, string(digits[:32])), "the master key")
	})
}

// refusesWrongKeys starts a stopped process with a wrong master key, without one, and without its file of
// data keys, if it has one. Each time it must say so, and change no byte.
func refusesWrongKeys(t *testing.T, p *process.Process, dir, keysFile string) {
	refuses := func(args []string, want string) {
		before := process.Hashes(t, dir)
		for _, more := range [][]string{nil, {"--config-check"}} {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			out, err := exec.CommandContext(ctx, p.Bin, slices.Concat(args, more)...).CombinedOutput()
			cancel()
			require.Error(t, err, "%s", out)
			require.Regexp(t, want, string(out))
			require.NotContains(t, string(out), "damage")
		}
		require.Equal(t, before, process.Hashes(t, dir))
	}
	at := slices.Index(p.Args, "--master-key")
	without := slices.Delete(slices.Clone(p.Args), at, at+2)
	refuses(append(without[:len(without):len(without)], "--master-key", testkeys.File(t, "wrong")),
		`needs the master key with the fingerprint \w{16}: security.encryption.master-key has the fingerprint \w{16}`)
	refuses(without, "security.encryption.master-key is not set")
	if keysFile != "" {
		path, aside := filepath.Join(dir, keysFile), filepath.Join(t.TempDir(), keysFile)
		require.NoError(t, os.Rename(path, aside))
		refuses(p.Args, "data keys are missing: put the file "+path+" back")
		refuses(without, "data keys are missing")
		require.NoError(t, os.Rename(aside, path))
	}
}

// A spool encrypts the rows that it keeps and loses, and prints and replays them nevertheless.
func TestSpool(t *testing.T) {
	t.Parallel()
	bin, dir, master := process.Binary(t), t.TempDir(), testkeys.File(t, "a")
	c := process.StartCluster(t, bin, 1)
	c.Scheduler.Kill()
	addr := process.FreeAddresses(t, 1)[0]
	data := filepath.Join(dir, "spool")
	spool := process.Start(t, filepath.Join(dir, "spool.log"), bin,
		"spool", "--addr", addr, "--pd", c.PD(), "--data-dir", data, "--master-key", master)
	keep := func(name string) {
		require.Eventually(t, func() bool {
			_, code := c.Request(http.MethodPost, "http://"+addr+"/write?consistency=any",
				fmt.Sprintf(`{"key":"%s%s","value":"%s"}`, mark, name, mark))
			return code == http.StatusAccepted
		}, patience, poll)
	}
	keep("lost")
	c.Request(http.MethodPost, "http://"+addr+"/purge", "")
	losers := func() string { return c.Run("spool", "losers", "--data-dir", data, "--master-key", master) }
	require.Eventually(t, func() bool { return strings.Contains(losers(), `{"key":"`+mark+`lost"`) }, patience, poll)
	keep("kept")
	spool.Kill()
	require.Empty(t, process.Marked(t, dir, mark))
	refusesWrongKeys(t, spool, data, "SPOOL-KEYS")

	c.Scheduler.Start()
	spool.Start()
	require.Eventually(t, func() bool { return c.Command("spool", "replay", "--addr", addr).Run() == nil }, patience, 5*poll)
	for _, name := range []string{"kept", "lost"} {
		require.Contains(t, c.Run("ctl", "kv", "get", mark+name), mark)
	}
}

// The schedulers of a running group seal their records once all of them have the key. Each keeps plaintext in
// its log until it is replaced, and health says so.
func TestSchedulersAreReplaced(t *testing.T) {
	size.OnlyFull(t)
	c := start(t, 3, 1)
	c.write(10)
	c.Split(string(key(5)))
	master := testkeys.File(t, "a")
	health := func(want string) {
		require.Eventually(t, func() bool {
			out, _ := c.Command("ctl", "health").Output()
			return strings.Contains(string(out), want)
		}, patience, 10*poll, want)
	}
	for i, p := range c.Processes() {
		p.Stop()
		p.Args = append(p.Args, "--master-key", master)
		p.Start()
		require.Eventually(t, c.AllSchedulersUp, patience, poll)
		if i == 1 {
			health("settings of scheduler scheduler-1 are not applied yet")
		}
	}
	c.WaitEncrypted("aes256-ctr", "")
	health("may still have region boundaries in plaintext")
	for i, p := range c.Schedulers {
		name := fmt.Sprintf("scheduler-%d", i+1)
		dir := filepath.Join(c.Dir, name)
		require.NotEmpty(t, process.Marked(t, dir, mark))
		require.Eventually(t, func() bool { return c.Command("ctl", "member", "delete", "name", name).Run() == nil },
			patience, 10*poll)
		p.Kill()
		require.NoError(t, os.RemoveAll(dir))
		p.Args = append(p.Args, "--initial-cluster=", "--join", "http://"+c.Endpoints()[(i+1)%3])
		p.Start()
		require.Eventually(t, c.AllSchedulersUp, patience, poll)
	}
	for _, m := range c.WaitEncrypted("aes256-ctr", "") {
		require.False(t, m.Residue, m.Scheduler)
	}
	c.verify()
	require.Empty(t, process.Marked(t, c.Dir, mark))
}
