//go:build e2e

package failover

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

const (
	// longestPhase limits the random time for which a disk stays slow, or quick.
	longestPhase = 3 * time.Second
	// longestRequest limits the bytes of a read or a write that the kernel sends.
	longestRequest = 128 << 10
)

// stallingDisk is a file system of FUSE that keeps its files in a directory of the test. It alternates
// between quick and slow phases, and each sync that begins in a slow phase stalls.
//
// The obvious way is to delay the system call fdatasync, with strace or seccomp. But a store syncs its raft
// log through io_uring, where a thread of the kernel does the work without any system call.
type stallingDisk struct {
	fuse.RawFileSystem
	// stalled counts the stalled syncs, and stalledInRing those of them that io_uring has requested.
	stalled, stalledInRing atomic.Int64

	mu        sync.Mutex
	stall     time.Duration
	slow      bool
	phaseEnds time.Time
}

// mountStallingDisk creates a directory, and mounts a disk there until the test ends. The disk is quick until
// beginStalls.
func mountStallingDisk(t *testing.T, dir string) *stallingDisk {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("this test needs root and FUSE")
	}
	root, err := fs.NewLoopbackRoot(t.TempDir())
	require.NoError(t, err)
	d := &stallingDisk{RawFileSystem: fs.NewNodeFS(root, &fs.Options{
		EntryTimeout: new(time.Minute), AttrTimeout: new(time.Minute), // all changes pass the mount
	})}
	require.NoError(t, os.Mkdir(dir, 0o700))
	// The library's own mount omits O_CLOEXEC. The servers would inherit the device, and after the death of the
	// test they could never end, because they would wait for its answers.
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	require.NoError(t, err)
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,max_read=%d", device, unix.S_IFDIR, longestRequest)
	require.NoError(t, unix.Mount("stalling", dir, "fuse", unix.MS_NOSUID|unix.MS_NODEV, options))
	var serving sync.WaitGroup
	t.Cleanup(func() {
		assert.NoError(t, unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH))
		serving.Wait()
	})
	server, err := fuse.NewServer(d, fmt.Sprint("/dev/fd/", device), &fuse.MountOptions{
		MaxWrite: longestRequest, DisableXAttrs: true,
		DisabledCapabilities: fuse.CAP_PASSTHROUGH, // the kernel would perform a write with RWF_DSYNC by itself
	})
	require.NoError(t, err)
	serving.Go(server.Serve)
	return d
}

// beginStalls sets the time that each sync of a slow phase takes.
func (d *stallingDisk) beginStalls(stall time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stall, d.phaseEnds = stall, time.Now()
}

// nextStall returns the duration of a sync that begins now.
func (d *stallingDisk) nextStall() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.stall > 0 && time.Now().After(d.phaseEnds) {
		d.slow, d.phaseEnds = !d.slow, d.phaseEnds.Add(rand.N(longestPhase))
	}
	if d.slow {
		return d.stall
	}
	return 0
}

// Fsync only waits. A real sync would add the machine's own stalls, and no test cuts this disk's power.
func (d *stallingDisk) Fsync(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if stall := d.nextStall(); stall > 0 {
		d.stalled.Add(1)
		if thread, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", in.Pid)); bytes.HasPrefix(thread, []byte("iou-wrk")) {
			d.stalledInRing.Add(1)
		}
		<-time.After(stall)
	}
	return fuse.OK
}

func (d *stallingDisk) FsyncDir(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	return d.Fsync(cancel, in)
}

// Open opens the underlying file without O_DIRECT, because the buffers of FUSE are not aligned.
func (d *stallingDisk) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	in.Flags &^= unix.O_DIRECT
	return d.RawFileSystem.Open(cancel, in, out)
}
