//go:build e2e

package robustness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/testkit/process"
	"github.com/shoal-kv/shoal/internal/testkit/s3test"
	"github.com/shoal-kv/shoal/internal/testkit/size"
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
		"--config", filepath.Join(dir, "rclone.conf"), "--cache-dir", filepath.Join(dir, "cache"), "--etag-hash", "")}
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
	type piece struct {
		due  time.Time
		data []byte
	}
	forward := func(from, to net.Conn) {
		inFlight := make(chan piece, 64) // at most 4 MiB, as with Linux's default buffers
		running.Go(func() {
			for p := range inFlight {
				<-time.After(time.Until(p.due))
				_, _ = to.Write(p.data) // the other direction ends both
			}
			_ = to.Close()
		})
		defer close(inFlight)
		for buffer := make([]byte, 64<<10); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			inFlight <- piece{time.Now().Add(roundTrip / 2), bytes.Clone(buffer[:n])}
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

// measured runs `shoal ctl`, and returns its answer and its peak memory in MiB.
func (r *backupRig) measured(args ...string) (made madeBackup, memory int64) {
	r.t.Helper()
	var failure bytes.Buffer
	cmd := r.Command(append([]string{"ctl"}, append(args, "--quiet", "-o", "json")...)...)
	cmd.Stderr = &failure
	answer, err := cmd.Output()
	require.NoError(r.t, err, "%q: %s", args, &failure)
	require.NoError(r.t, json.Unmarshal(answer, &made))
	r.t.Logf("%s: %s of CPU", args[0], (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Round(100*time.Millisecond))
	return made, cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss >> 10
}

// TestBackupRates backs up to, and restores from, a directory, a real object store, and the same one behind a
// link of 50 ms. At full size each has at least half the rate of the one before, with 2 GiB.
func TestBackupRates(t *testing.T) {
	server, bin, mib := startObjectStore(t), process.Binary(t), size.Pick(2, 2048)
	from := &backupRig{process.StartCluster(t, bin, 1), t}
	from.fill(mib)
	places := [][2]string{
		{"directory", filepath.Join(t.TempDir(), "backup")},
		{"object store", urlAt(server.address, "near")},
		{"50 ms away", urlAt(slowLink(t, server.address, 50*time.Millisecond), "far")},
	}
	places = places[size.Pick(2, 0):]
	var made madeBackup
	compare := func(verb string, run func(place string) (madeBackup, int64)) {
		before := 0.0
		for _, p := range places {
			done, memory := run(p[1])
			rate := float64(mib) / done.Seconds
			t.Logf("%s, %s: %.0f MiB/s in %d MiB of memory", verb, p[0], rate, memory)
			assert.Less(t, memory, int64(512))
			assert.True(t, rate >= before/2 || !size.Full(), "less than half of %.0f MiB/s", before)
			before = rate
		}
	}
	compare("backup", func(place string) (_ madeBackup, memory int64) {
		made, memory = from.measured("backup", place, "--ratelimit", "0")
		return made, memory
	})
	for _, p := range from.Processes() {
		p.Kill()
	}
	compare("restore", func(place string) (madeBackup, int64) {
		to := &backupRig{process.StartCluster(t, bin, 1), t}
		restored, memory := to.measured("restore", place)
		require.JSONEq(t, string(made.Total), string(restored.Total))
		for _, p := range to.Processes() {
			p.Kill()
		}
		require.NoError(t, os.RemoveAll(to.StoreDir(0)))
		return restored, memory
	})
}
