//go:build e2e

package robustness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// backupRig is a cluster that is backed up with the command line.
type backupRig struct {
	*process.Cluster
	t *testing.T
}

// ctl runs `shoal ctl`, and decodes its answer.
func (r *backupRig) ctl(into any, args ...string) {
	r.t.Helper()
	r.run(into, append([]string{"ctl"}, args...)...)
}

func (r *backupRig) run(into any, args ...string) {
	r.t.Helper()
	var failure bytes.Buffer
	cmd := r.Command(append(args, "-o", "json")...)
	cmd.Stderr = &failure
	answer, err := cmd.Output()
	require.NoError(r.t, err, "%q: %s", args, failure.String())
	require.NoError(r.t, json.Unmarshal(answer, into), "%s", answer)
}

// fill writes rows of 532 bytes that compress to a half, in random order.
func (r *backupRig) fill(mib int) {
	const valueLen = 512
	client, err := rawkv.NewClient(context.Background(), []string{r.PD()}, r.ClientSecurity())
	require.NoError(r.t, err)
	defer client.Close()
	rng := rand.New(rand.NewPCG(1, 2))
	order := rng.Perm(mib << 20 / (valueLen + 20))
	failed := make(chan error, 8)
	free := make(chan struct{}, cap(failed))
	for len(order) > 0 {
		n := min(1000, len(order))
		keys, values := make([][]byte, n), make([][]byte, n)
		for i := range n {
			value := make([]byte, valueLen)
			for j := 0; j < valueLen/2; j += 8 {
				for k, bits := 0, rng.Uint64(); k < 8; k++ {
					value[j+k] = byte(bits >> (8 * k))
				}
			}
			keys[i], values[i] = fmt.Appendf(nil, "user%016d", order[i]), value
		}
		order = order[n:]
		free <- struct{}{}
		go func() {
			defer func() { <-free }()
			if err := client.BatchPut(context.Background(), keys, values); err != nil {
				select {
				case failed <- err:
				default:
				}
			}
		}()
	}
	for range cap(free) {
		free <- struct{}{}
	}
	require.Empty(r.t, failed)
}

// underLoad runs do while clients read and write at a fixed rate, and returns the 99th percentile of their
// latencies.
func (r *backupRig) underLoad(rate int, atLeast time.Duration, do func()) time.Duration {
	r.t.Helper()
	var result struct {
		Total struct {
			P99    int64 `json:"p99_us"`
			Errors int64 `json:"errors"`
		} `json:"total"`
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		r.run(&result, "bench", "raw", "--rate", strconv.Itoa(rate), "--clients", "64", "--warmup", "1s",
			"--duration", atLeast.String(), "--quiet", "--prefix", "load/")
	}()
	do()
	<-ended
	require.Zero(r.t, result.Total.Errors)
	return time.Duration(result.Total.P99) * time.Microsecond
}

// madeBackup is the answer of `ctl backup` and `ctl restore`.
type madeBackup struct {
	Total   json.RawMessage `json:"total"`
	Rows    int             `json:"rows"`
	Bytes   int             `json:"bytes"`
	Seconds float64         `json:"seconds"`
}

func (m *madeBackup) rate() float64 { return float64(m.Bytes) / (1 << 20) / m.Seconds }

// withoutAStore makes a backup, and kills a store that takes part in it. The replicas on the other stores are
// sufficient.
func (r *backupRig) withoutAStore(made *madeBackup, dir string) {
	r.t.Helper()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		r.ctl(made, "backup", dir, "--quiet", "--ratelimit", "256KB")
	}()
	require.Eventually(r.t, func() bool {
		begun, _ := filepath.Glob(filepath.Join(dir, "*.snap*"))
		return len(begun) >= len(r.Stores)
	}, time.Minute, 10*time.Millisecond, "each store sends a part")
	r.Stores[1].Kill()
	select {
	case <-ended:
		require.Fail(r.t, "the backup ended before the store")
	default:
	}
	<-ended
}

// TestBackup backs up a cluster of three stores while clients read and write and while a store is killed,
// destroys it, and restores the backup into five stores. The command itself compares the checksums. At
// full size it saves 2 GiB, which need about 10 GB of disk, and measures instead of killing.
func TestBackup(t *testing.T) {
	mib, rate, duration, figures := 8, 200, time.Second, false
	if size.Full() {
		mib, rate, duration, figures = 2048, 2000, 20*time.Second, true
	}
	bin, dir := process.Binary(t), t.TempDir()
	from := &backupRig{process.StartCluster(t, bin, 3, "--config", smallPieces(t, max(1024, mib*24))), t}
	from.fill(mib)
	var made, fast, restored madeBackup
	if figures {
		t.Logf("p99 without a backup: %s", from.underLoad(rate, duration, func() {}))
	}
	last := filepath.Join(dir, "backup")
	p99 := from.underLoad(rate, duration, func() { from.ctl(&made, "backup", last, "--quiet") })
	t.Logf("p99 beside a backup with the default limit: %s; %d rows, %.0f MiB/s", p99, made.Rows, made.rate())
	if figures {
		from.ctl(&fast, "backup", filepath.Join(dir, "fast"), "--quiet", "--ratelimit", "0")
		t.Logf("without load and limit: %.0f MiB/s", fast.rate())
	} else {
		last = filepath.Join(dir, "last")
		from.withoutAStore(&made, last)
	}
	for _, p := range append(from.Stores, from.Scheduler) {
		p.Kill()
	}
	to := &backupRig{process.StartCluster(t, bin, 5), t}
	to.ctl(&restored, "restore", last, "--quiet")
	t.Logf("restored in %.1f s, %.0f MiB/s", restored.Seconds, float64(made.Bytes)/(1<<20)/restored.Seconds)
	require.JSONEq(t, string(made.Total), string(restored.Total))
}

// refused runs `shoal ctl` as a user who is not root, and returns its error.
func (r *backupRig) refused(args ...string) string {
	r.t.Helper()
	cmd := r.Command(append([]string{"ctl"}, args...)...)
	if os.Getuid() == 0 { // root may write everywhere
		const unprivileged = 65534
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: unprivileged, Gid: unprivileged}}
	}
	out, err := cmd.CombinedOutput()
	require.Error(r.t, err, "%s", out)
	return string(out)
}

// secureRig starts a store and its scheduler with TLS. All users may read the certificate, and run its
// copy of the binary.
func secureRig(t *testing.T, bin string) *backupRig {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := a.Issue("one", "127.0.0.1")
	require.NoError(t, err)
	for _, file := range []string{files.CA, files.Cert, files.Key} {
		require.NoError(t, os.Chmod(file, 0o644))
	}
	program, err := os.ReadFile(bin)
	require.NoError(t, err)
	bin = filepath.Join(t.TempDir(), "shoal")
	require.NoError(t, os.WriteFile(bin, program, 0o755))
	for _, dir := range []string{filepath.Dir(files.Key), filepath.Dir(bin), filepath.Dir(filepath.Dir(bin))} {
		require.NoError(t, os.Chmod(dir, 0o755))
	}
	return &backupRig{process.Setup{Schedulers: 1, Stores: 1, Members: files, Client: files}.Start(t, bin), t}
}

// A backup without permission to write, or without enough space, reports this, and leaves nothing that a
// restore would accept. With enough space it continues where it stopped. All of this is over TLS.
func TestBackupWithoutPermissionOrSpace(t *testing.T) {
	bin := process.Binary(t)
	from := secureRig(t, bin)
	from.fill(4)
	from.Split("user0000000000001000", "user0000000000002000") // the last part is larger than a file may be

	closed := filepath.Join(t.TempDir(), "closed")
	require.NoError(t, os.Mkdir(closed, 0o555))
	for _, dir := range []string{closed, filepath.Join(closed, "monday")} {
		require.Contains(t, from.refused("backup", dir), dir)
		require.Contains(t, from.refused("backup", dir), "permission denied")
	}
	left, err := os.ReadDir(closed)
	require.NoError(t, err)
	require.Empty(t, left)

	dir := filepath.Join(t.TempDir(), "backup")
	full := from.Command("ctl", "backup", dir, "--quiet")
	full.Args = append([]string{"sh", "-c", `ulimit -f 2000; exec "$@"`, "sh", full.Path}, full.Args[1:]...)
	full.Path, err = exec.LookPath("sh")
	require.NoError(t, err)
	out, err := full.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "the backup in "+dir+" is not finished, run the command again to continue: write "+dir)
	require.Contains(t, string(out), "file too large")
	out, err = from.Command("ctl", "restore", dir).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "is not finished")
	done, err := filepath.Glob(filepath.Join(dir, "*.snap"))
	require.NoError(t, err)
	require.NotEmpty(t, done)
	before, err := os.Stat(done[0])
	require.NoError(t, err)

	var made, restored madeBackup
	from.ctl(&made, "backup", dir, "--quiet")
	after, err := os.Stat(done[0])
	require.NoError(t, err)
	require.Equal(t, before.ModTime(), after.ModTime(), "a finished part stays")
	to := secureRig(t, bin)
	to.ctl(&restored, "restore", dir, "--quiet")
	require.JSONEq(t, string(made.Total), string(restored.Total))
}
