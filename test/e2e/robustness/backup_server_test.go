//go:build e2e

package robustness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/bulk"
	"github.com/shoal-kv/shoal/test/testkit/connect"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/s3test"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// objectStore is `rclone serve s3` on loopback. Unlike package s3test, it checks signatures.
type objectStore struct {
	*process.Process
	address string
}

func startObjectStore(t *testing.T) *objectStore {
	if help, _ := exec.Command("rclone", "serve", "s3", "--help").Output(); !bytes.Contains(help, []byte("--auth-key")) {
		t.Skip("needs rclone 1.65 or later, which .ci/install installs")
	}
	s3test.SetCredentials(t)
	dir, address := t.TempDir(), process.FreeAddresses(t, 1)[0]
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "data", s3test.Bucket), 0o700))
	s := &objectStore{address: address, Process: process.Start(t, filepath.Join(dir, "rclone.log"), "rclone", "serve", "s3",
		filepath.Join(dir, "data"), "--addr", address, "--auth-key", s3test.AccessKey+","+s3test.SecretKey,
		"--config", filepath.Join(dir, "rclone.conf"), "--cache-dir", filepath.Join(dir, "cache"), "--etag-hash", "",
		"--ignore-checksum")} // it still verifies Content-MD5, and does not hash each file again on its way to the disk
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	}, time.Minute, 20*time.Millisecond)
	return s
}

func urlAt(address, prefix string) string {
	return fmt.Sprintf("s3://%s/%s?endpoint=http://%s&region=us-east-1", s3test.Bucket, prefix, address)
}

// slowLink returns the address of a proxy that delays each direction by half of a round trip.
func slowLink(t *testing.T, to string, roundTrip time.Duration) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var running sync.WaitGroup
	type buffer [128 << 10]byte
	type piece struct {
		due  time.Time
		data *buffer
		size int
	}
	buffers := sync.Pool{New: func() any { return new(buffer) }} // the proxy shares the cores with what is measured
	forward := func(from, to net.Conn) {
		inFlight := make(chan piece, 32) // at most 4 MiB, as with Linux's default buffers
		running.Go(func() {
			for p := range inFlight {
				<-time.After(time.Until(p.due))
				_, _ = to.Write(p.data[:p.size]) // the other direction ends both
				buffers.Put(p.data)
			}
			_ = to.Close()
		})
		defer close(inFlight)
		for {
			data := buffers.Get().(*buffer)
			n, err := from.Read(data[:])
			if err != nil {
				return
			}
			inFlight <- piece{time.Now().Add(roundTrip / 2), data, n}
		}
	}
	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			server, err := net.Dial("tcp", to)
			if err != nil {
				_ = client.Close()
				continue
			}
			running.Go(func() { forward(client, server) })
			running.Go(func() { forward(server, client) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	return listener.Addr().String()
}

// ingest loads rows of 532 bytes that compress to a half. Unlike fill it leaves no compactions behind, which
// would slow down the first backup.
func (r *backupRig) ingest(mib int) {
	loader, err := bulk.Open(r.t.Context(), connect.To(r.t, r.PD()), bulk.Options{})
	require.NoError(r.t, err)
	rng, row, n := rand.NewChaCha8([32]byte{}), bulk.Row{Value: make([]byte, 512)}, 0
	_, err = loader.Load(r.t.Context(), func() (bulk.Row, error) {
		if n*(len(row.Key)+len(row.Value)) >= mib<<20 {
			return row, io.EOF
		}
		row.Key, n = fmt.Appendf(row.Key[:0], "user%016d", n), n+1
		_, err := rng.Read(row.Value[:len(row.Value)/2])
		return row, err
	})
	require.NoError(r.t, err)
}

// measurement describes a run of `shoal ctl`.
type measurement struct {
	madeBackup
	took, cpu time.Duration
	// memory is the peak in MiB.
	memory int
}

// measured runs `shoal ctl`. It reads the peak memory while the command runs, because the figure that Linux
// reports at the end includes the memory of the parent.
func (r *backupRig) measured(args ...string) (m measurement) {
	r.t.Helper()
	var answer, failure bytes.Buffer
	cmd := r.Command(append([]string{"ctl"}, append(args, "--quiet", "-o", "json")...)...)
	cmd.Stdout, cmd.Stderr = &answer, &failure
	if size.Full() {
		syscall.Sync() // what the step before has written must not delay this one
	}
	began, ended := time.Now(), make(chan error, 1)
	require.NoError(r.t, cmd.Start())
	go func() { ended <- cmd.Wait() }()
	for ticks := time.Tick(10 * time.Millisecond); ; {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid)) // it may have ended
		_, peak, _ := strings.Cut(string(status), "VmHWM:")
		kib := 0
		_, _ = fmt.Sscan(peak, &kib)
		m.memory = max(m.memory, kib>>10)
		select {
		case <-ticks:
		case err := <-ended:
			m.took, m.cpu = time.Since(began), cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()
			require.NoError(r.t, err, "%q: %s", args, &failure)
			require.NoError(r.t, json.Unmarshal(answer.Bytes(), &m.madeBackup))
			return m
		}
	}
}

// TestBackupRates backs up to, and restores from, a directory, a real object store, and the same one behind a
// link of 50 ms, each in less than 512 MiB of memory. At full size each place has at least half the rate of
// the one before, with 2 GiB. The log shows who has used the cores.
func TestBackupRates(t *testing.T) {
	server, bin, mib := startObjectStore(t), process.Binary(t), size.Pick(40, 2048)
	from := &backupRig{process.StartCluster(t, bin, 1), t}
	from.ingest(mib)
	places := [][2]string{
		{"directory", filepath.Join(t.TempDir(), "backup")},
		{"object store", urlAt(server.address, "near")},
		{"50 ms away", urlAt(slowLink(t, server.address, 50*time.Millisecond), "far")},
	}
	places = places[size.Pick(2, 0):]
	before := make(map[string]float64) // the rate of the place before, by verb
	measure := func(r *backupRig, place string, args ...string) json.RawMessage {
		verb, inStore, inServer := args[0], r.Stores[0].CPU(), server.CPU()
		m := r.measured(args...)
		rate := float64(mib) / m.took.Seconds()
		t.Logf("%s, %s: %.0f MiB/s in %d MiB of memory; seconds of CPU: command %.1f, store %.1f, object store %.1f", verb, place,
			rate, m.memory, m.cpu.Seconds(), (r.Stores[0].CPU() - inStore).Seconds(), (server.CPU() - inServer).Seconds())
		assert.Less(t, m.memory, 512, "%s, %s", verb, place)
		if size.Full() {
			assert.GreaterOrEqual(t, rate, before[verb]/2, "%s, %s", verb, place)
		}
		before[verb] = rate
		return m.Total
	}
	destroy := func(r *backupRig) {
		for _, p := range r.Processes() {
			p.Kill()
		}
		require.NoError(t, os.RemoveAll(r.StoreDir(0)))
	}
	var made json.RawMessage
	for _, p := range places {
		made = measure(from, p[0], "backup", p[1], "--ratelimit", "0")
	}
	var total struct{ Bytes int }
	require.NoError(t, json.Unmarshal(made, &total))
	require.Equal(t, mib, total.Bytes>>20)
	destroy(from)
	for _, p := range places {
		to := &backupRig{process.StartCluster(t, bin, 1), t}
		require.JSONEq(t, string(made), string(measure(to, p[0], "restore", p[1])))
		destroy(to)
	}
}
