//go:build e2e && linux

package operating

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"golang.org/x/sys/unix"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// ownMounts gives the test's goroutine, and the processes that it starts, a mount namespace of their own. The
// namespace ends with the goroutine's thread, which stays locked for that reason.
func ownMounts(t *testing.T) {
	runtime.LockOSThread()
	err := unix.Unshare(unix.CLONE_NEWNS)
	if err == nil {
		err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
	}
	if err != nil {
		t.Skipf("needs the right to mount file systems: %v", err)
	}
}

// largeValue is the size of the values, which do not compress and lie in blob files.
const largeValue = 128 << 10

// smallStores is a cluster of three stores, of which the first ones have little space.
type smallStores struct {
	*process.Cluster
	t      *testing.T
	client *rawkv.Client
	small  int
	bytes  int // the space of each small store
	keys   int // written so far
}

// startSmallStores gives the small stores a file system of this size each, or sets it as their capacity.
func startSmallStores(t *testing.T, small, bytes int, byCapacity bool) *smallStores {
	bin, settings := process.Binary(t), filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(settings, []byte(`[raftstore]
split-region-check-tick-interval = "500ms"
raft-log-gc-tick-interval = "1s"
pd-store-heartbeat-tick-interval = "1s"
`), 0o600))
	if !byCapacity {
		ownMounts(t)
	}
	prepare := func(store int, dir string) (flags []string) {
		switch {
		case store >= small:
		case byCapacity:
			flags = []string{"--capacity", fmt.Sprintf("%dMiB", bytes>>20)}
		default:
			require.NoError(t, os.Mkdir(dir, 0o700))
			if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", bytes)); err != nil {
				t.Skipf("cannot mount a tmpfs: %v", err)
			}
			t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, unix.MNT_DETACH)) })
		}
		return flags
	}
	setup := process.Setup{Schedulers: 1, Stores: 3, StoreFlags: []string{"--config", settings}, PrepareStore: prepare}
	c := &smallStores{Cluster: setup.Start(t, bin), t: t, small: small, bytes: bytes}
	var err error
	c.client, err = rawkv.NewClient(t.Context(), strings.Split(c.PD(), ","), config.Security{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.client.Close() })
	return c
}

func largeKey(i int) []byte { return fmt.Appendf(nil, "large/%06d", i) }

func largeValueOf(i int) []byte {
	value := make([]byte, largeValue)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(value)
	return value
}

// fill writes more than a small store holds, or until the cluster has refused a write for a long time.
func (c *smallStores) fill() {
	for ; c.keys*largeValue < c.bytes*5/4; c.keys++ {
		ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
		err := c.client.Put(ctx, largeKey(c.keys), largeValueOf(c.keys))
		cancel()
		if err != nil {
			require.Greater(c.t, c.small, 1, "two stores have room: %v", err)
			break
		}
	}
	require.Greater(c.t, c.keys*largeValue, c.bytes/3, "a good part of the disk is for data")
	require.Eventually(c.t, func() bool { return c.refusing() >= min(c.small, 2) }, patience, 10*poll,
		"the small stores are full")
}

// refusing returns the number of small stores that do not report room for data.
func (c *smallStores) refusing() (stores int) {
	for _, address := range c.Status[:c.small] {
		var page []byte
		if res, err := http.Get("http://" + address + "/metrics"); err == nil {
			page, _ = io.ReadAll(res.Body)
			_ = res.Body.Close()
		}
		if !strings.Contains(string(page), "\nshoal_store_disk_usage 0\n") {
			stores++
		}
	}
	return stores
}

// goesOn deletes all keys but the first ones. The stores must then accept writes again by themselves, and the
// small ones must have the remaining data.
func (c *smallStores) goesOn(kept int) {
	t := c.t
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	require.NoError(t, c.client.DeleteRange(ctx, largeKey(kept), largeKey(c.keys+1)))
	require.Eventually(t, func() bool { return c.refusing() == 0 }, 2*patience, 10*poll, "all stores have room again")
	c.Stores[2].Kill()
	require.Eventually(t, func() bool { return c.client.Put(ctx, []byte("after"), largeValueOf(0)) == nil },
		patience, 10*poll, "the first two stores are a quorum")
	keys, values, err := c.client.Scan(ctx, largeKey(0), nil, kept+1)
	require.NoError(t, err)
	require.Len(t, keys, kept)
	for i := range values {
		require.True(t, string(largeValueOf(i)) == string(values[i]), "key %d", i)
	}
}

const smallDisk = 64 << 20

// One store of three fills its file system, and falls behind. After the data is deleted, it catches up.
func TestOneFullStore(t *testing.T) {
	c := startSmallStores(t, 1, size.Pick(smallDisk*3/4, 4*smallDisk), false)
	c.fill()
	c.goesOn(0)
}

// The same for a store that has exceeded its configured capacity, and if a part of the data stays.
func TestOneStoreBeyondItsCapacity(t *testing.T) {
	size.OnlyFull(t)
	c := startSmallStores(t, 1, smallDisk, true)
	c.fill()
	c.goesOn(c.keys / 8)
}

// A full store that is needed for a quorum accepts the deletes, and the entries before them.
func TestTwoFullStores(t *testing.T) {
	size.OnlyFull(t)
	c := startSmallStores(t, 2, smallDisk, false)
	c.fill()
	c.goesOn(c.keys / 4)
}

// All stores are full. The commands report this soon, a store restarts, and deleting a part is enough.
func TestThreeFullStores(t *testing.T) {
	size.OnlyFull(t)
	c := startSmallStores(t, 3, smallDisk, false)
	c.fill()
	for store := range c.Stores { // so that no flush or compaction makes room during the commands
		c.takeAllBut(store, smallDisk/16)
	}
	out, err := c.Command("ctl", "kv", "put", "k", "v").CombinedOutput()
	require.Error(t, err)
	require.Regexp(t, `the disk is full on store .*--timeout waits for free space\); nothing was written`, string(out))
	load := c.Command("ctl", "kv", "import", "-", "--format", "csv", "--ingest")
	load.Stdin = strings.NewReader("key,value\nk,v\n")
	out, err = load.CombinedOutput()
	require.Error(t, err)
	require.Regexp(t, `(?s)waiting: .*the disk is full.*for 15s the rows .*no row is written`, string(out))

	c.Stores[0].Kill()
	c.Stores[0].Start()
	c.goesOn(c.keys / 2)
}

// Another program takes all free space of all stores. The placeholder is enough to delete the data.
func TestDisksFilledByAnotherProgram(t *testing.T) {
	size.OnlyFull(t)
	c := startSmallStores(t, 3, 3*smallDisk, false)
	for ; c.keys*largeValue < smallDisk; c.keys++ {
		require.NoError(t, c.client.Put(t.Context(), largeKey(c.keys), largeValueOf(c.keys)))
	}
	require.Eventually(t, func() bool { return c.CaughtUp(0) && c.CaughtUp(1) && c.CaughtUp(2) }, patience, poll)
	for store := range c.Stores {
		require.Contains(t, c.Run("ctl", "store", "compact", c.Addrs[store]), "is compacted after") // which flushes
		c.takeAllBut(store, 0)
	}
	require.Eventually(t, func() bool { return c.refusing() == 3 }, patience, poll)
	c.goesOn(0)
}

// takeAllBut writes a file to a store's disk that leaves at most free bytes.
func (c *smallStores) takeAllBut(store int, free int64) {
	dir := filepath.Join(c.Dir, fmt.Sprintf("store-%d", store+1))
	f, err := os.Create(filepath.Join(dir, "other"))
	require.NoError(c.t, err)
	defer func() { require.NoError(c.t, f.Close()) }()
	for piece := make([]byte, 64<<10); err == nil; _, err = f.Write(piece) {
		var fs unix.Statfs_t
		require.NoError(c.t, unix.Statfs(dir, &fs))
		if int64(fs.Bavail)*fs.Bsize <= free {
			return
		}
	}
	require.ErrorIs(c.t, err, unix.ENOSPC)
}
