//go:build e2e

package year

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// requireRecovery waits until clients, health and services are well, and checks the data of all loads.
func (y *year) requireRecovery() {
	y.awaitProgress()
	y.awaitSettled()
	y.awaitWell()
	y.awaitReady(y.gateway)
	m := y.now()
	for _, check := range y.checks {
		check()
	}
	y.awaitBackup(m.ts)
	y.moments = append(y.moments, m)
}

// moment is the bank at a timestamp of a cluster.
type moment struct {
	cluster, ts uint64
	rows        rows
}

func (y *year) now() moment {
	m := moment{cluster: y.bank.client.GetClusterID()}
	y.await("a snapshot of the bank", func() (err error) {
		m.ts, err = y.bank.client.GetTimestamp(y.t.Context())
		if err == nil {
			m.rows, err = snapshot(y.bank.client, m.ts)
		}
		return err
	})
	require.NoError(y.t, balanced(m.rows))
	return m
}

// generation is a row of `shoal ctl backup --list`.
type generation struct {
	State       string
	From, Until uint64
}

func (y *year) generations() (good []generation, err error) {
	out, err := y.tryCtl("backup", y.backup.dir, "--list", "-o", "json", "--crypter.key-file", y.backupKey())
	err = cmp.Or(err, json.Unmarshal(out, &good))
	return slices.DeleteFunc(good, func(g generation) bool { return g.State != "good" }), err
}

// awaitBackup waits until the backup service has saved the data up to a timestamp.
func (y *year) awaitBackup(ts uint64) {
	y.t.Helper()
	y.await("the backup service", func() error {
		all, err := y.generations()
		saved := slices.ContainsFunc(all, func(g generation) bool { return g.Until >= ts })
		return cmp.Or(err, unless(saved, "no generation reaches %d: %v", ts, all))
	})
}

// requireRestorable restores the earliest moment of the backups into another cluster, and compares it.
func (y *year) requireRestorable() {
	y.bank.close()
	y.cache.close()
	y.stop(y.backup)
	y.kill(y.everyone...)
	all, err := y.generations()
	require.NoError(y.t, err)
	i := slices.IndexFunc(y.moments, func(m moment) bool {
		return slices.ContainsFunc(all, func(g generation) bool { return g.From <= m.ts && m.ts <= g.Until })
	})
	require.NotEqual(y.t, -1, i, "no generation has the end of an event: %v", all)
	m, target := y.moments[i], process.StartCluster(y.t, y.bin, 1)
	target.Run("ctl", "restore", y.backup.dir, "--crypter.key-file", y.backupKey(), "--without", "config,placement,grants",
		"--from-cluster", fmt.Sprint(m.cluster), "--until", fmt.Sprint(m.ts))
	c, err := rawclient.OpenTxnIn(y.t.Context(), "bank", target.PD(), rpc.Files{}, false)
	require.NoError(y.t, err)
	defer c.Close()
	ts, err := c.GetTimestamp(y.t.Context())
	require.NoError(y.t, err)
	restored, err := snapshot(c, ts)
	require.NoError(y.t, err)
	require.Equal(y.t, m.rows, restored)
}

var (
	crash = regexp.MustCompile(`(?m)^(panic: |fatal error: |.*\[D?PANIC\]).*`)
	// origin finds the level and the place in the code. Lines without them count as one kind.
	origin = regexp.MustCompile(`\[[A-Z]+\] \[[^]]*\]`)
)

// checkLogs looks for panics and floods in what the processes have logged during an event. One place in the
// code may log a burst, such as some lines for each region, and then two lines a second.
func (y *year) checkLogs(took time.Duration) {
	limit := 300 + int(2*took.Seconds())
	for _, m := range y.everyone {
		text := m.Output()[m.logChecked:]
		m.logChecked += len(text)
		assert.Empty(y.t, crash.FindString(text), "the log of %s", m.name)
		counts := make(map[string]int)
		for line := range strings.Lines(text) {
			kind := origin.FindString(line)
			counts[kind]++
			if counts[kind] == limit {
				y.t.Errorf("%s floods its log with at least %d lines like %s", m.name, limit, line)
			}
		}
	}
}

// usage has the amounts of a process's resources by their names.
type usage map[string]int

// allowance is what a process may use beyond twice the baseline of its kind. The live data hardly grows, but
// memtables, caches and the segments of logs fill up, and a leader needs more than a follower.
var allowance = usage{"MiB of memory": 128, "goroutines": 100, "open files": 50, "MiB of disk": 128}

var goroutines = regexp.MustCompile(`(?m)^go_goroutines (\d+)`)

func (y *year) usageOf(m *member) usage {
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", m.ID()))
	require.NoError(y.t, err)
	var disk int64
	filepath.Walk(m.dir, func(_ string, info os.FileInfo, _ error) error {
		if info != nil { // otherwise the file was deleted meanwhile
			disk += info.Size()
		}
		return nil
	})
	u := usage{"MiB of memory": m.Memory() >> 20, "open files": len(open), "MiB of disk": int(disk >> 20)}
	if m.url != "" {
		var metrics []byte
		y.await("the metrics of "+m.name, func() (err error) {
			metrics, err = y.page(m.url + "/metrics")
			return err
		})
		u["goroutines"] = number(goroutines.FindSubmatch(metrics)[1])
	}
	return u
}

// gatewayLingers is a little more than the time for which a gateway keeps the client and the feeds of a
// keyspace after their last use. They are a reason for growth only until then.
const gatewayLingers = 75 * time.Second

// growth returns an error if a process uses more than it may.
func (y *year) growth(m *member, u usage) error {
	for what, first := range y.baseline[m.kind] {
		if u[what] > 2*first+allowance[what] {
			return fmt.Errorf("%s has grown from %d to %d %s", m.name, first, u[what], what)
		}
	}
	return nil
}

// checkResources runs after each event, because a later restart would hide a leak.
func (y *year) checkResources() {
	most := make(map[string]usage)
	for _, m := range slices.Concat(y.members(), y.services()) {
		u := y.usageOf(m)
		if m == y.gateway && y.growth(m, u) != nil {
			y.t.Logf("%v; waiting for it to close idle clients", y.growth(m, u))
			for end := time.Now().Add(gatewayLingers); y.growth(m, u) != nil && time.Now().Before(end); u = y.usageOf(m) {
				y.awaitProgress()
			}
		}
		assert.NoError(y.t, y.growth(m, u))
		for what, n := range u {
			u[what] = max(n, most[m.kind][what])
		}
		most[m.kind] = u
	}
	y.clients.note("resources", fmt.Sprint(most))
	if y.baseline == nil {
		y.baseline = most
	}
}
