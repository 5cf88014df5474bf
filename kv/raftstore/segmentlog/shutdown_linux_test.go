//go:build e2e

package segmentlog

import (
	"flag"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

var mkfs = flag.String("mkfs", "mkfs.ext4", "command that creates the file system of TestShutdownAnywhere")

// image is a file system of the test's own, on a loop device.
type image struct {
	t         *testing.T
	file, dir string
}

func (m image) run(command ...string) {
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	require.NoError(m.t, err, "%s: %s", command, out)
}

// mount returns the root of the mounted image.
func (m image) mount() *os.File {
	m.run("mount", "-o", "loop", m.file, m.dir)
	var inside, outside unix.Stat_t
	require.NoError(m.t, unix.Stat(m.dir, &inside))
	require.NoError(m.t, unix.Stat(m.file, &outside))
	require.NotEqual(m.t, outside.Dev, inside.Dev, "the machine's own file system must not be shut down")
	root, err := os.Open(m.dir)
	require.NoError(m.t, err)
	return root
}

// shutDown stops a file system at once. It loses its cache and the unwritten part of its journal.
func shutDown(root *os.File) error {
	const request, noLogFlush = 0x8004587d, 2 // FS_IOC_SHUTDOWN
	return unix.IoctlSetPointerInt(int(root.Fd()), request, noLogFlush)
}

// S22, S28: a real file system is shut down while the log writes to it, with the kernel's io_uring and
// without. Recovery finds everything that was synced, and no keystream covers two texts. Meanwhile encryption
// is turned on and off, and the master key changes. The test does not lose the disk's own cache.
func TestShutdownAnywhere(t *testing.T) {
	size.OnlyFull(t)
	if os.Geteuid() != 0 || testRing(t) == nil {
		t.Skip("this test needs root and io_uring")
	}
	disk := image{t, filepath.Join(t.TempDir(), "image"), t.TempDir()}
	require.NoError(t, os.WriteFile(disk.file, nil, 0o600))
	require.NoError(t, os.Truncate(disk.file, 512<<20))
	disk.run(*mkfs, "-q", disk.file)
	t.Cleanup(func() { _ = unix.Unmount(disk.dir, unix.MNT_DETACH) }) // it is still mounted only after a failure
	rng, history, synced := rand.New(rand.NewPCG(1, 1)), []model{{}}, 0
	seen, keys, ring := newKeystreams(t), changingKeys(t), &countingRing{}
	for cut := range cuts() {
		root := disk.mount()
		l, err := Open(Options{
			Dir: filepath.Join(disk.dir, "log"), FS: recordingFS{OS{}, seen}, SegmentBytes: 4 << 20, IOUring: cut%4 > 0,
			Keys: keys(),
		})
		require.NoError(t, err, "cut %d", cut)
		if cut%4 > 0 {
			require.NotNil(t, l.segments.ring, "cut %d", cut)
			ring.durableWriter, l.segments.ring = recordingRing{l.segments.ring}, ring
		}
		i := slices.IndexFunc(history, func(m model) bool { return m.differs(l) == "" })
		require.NotEqual(t, -1, i, "cut %d: a synced write is lost: %s", cut, history[0].differs(l))
		history = history[i : i+1]
		down := make(chan error, 1)
		time.AfterFunc(time.Duration(rng.IntN(50_000))*time.Microsecond, func() { down <- shutDown(root) })
		for err == nil && len(down) == 0 {
			now, sync := maps.Clone(history[len(history)-1]), rng.IntN(5) > 0
			updates := []logstore.Update{{RegionID: 1, Sync: sync}}
			for range []int{1, 1, 3, 50}[rng.IntN(4)] {
				updates = append(updates, now.draw(rng))
			}
			history = append(history, now)
			if err = l.Write(updates); err == nil && sync {
				history, synced = history[len(history)-1:], synced+1
			}
		}
		require.NoError(t, <-down)
		_ = l.Close() // it fails, like everything else on this file system
		require.NoError(t, root.Close())
		// The kernel releases the files of a closed ring a moment later.
		require.Eventually(t, func() bool { return unix.Unmount(disk.dir, 0) == nil }, waitLimit, waitTick)
	}
	require.Greater(t, synced, cuts())
	require.Greater(t, ring.done, cuts()/4)
	require.Greater(t, seen.batches, cuts())
	t.Logf("%d cuts, %d synced writes, %d of them by io_uring; %d streams, %d encrypted batches", cuts(), synced,
		ring.done, len(seen.written), seen.batches)
}
