package snapfile

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/engine"
)

// faulty is a directory in which one call fails, and all calls after it, as if the machine had failed.
type faulty struct {
	vfs.FS
	left int // calls until the failure
}

var errIO = errors.New("EIO")

func (d *faulty) step() error {
	if d.left == 0 {
		return errIO
	}
	d.left--
	return nil
}

func (d *faulty) Open(name string) (vfs.File, error) {
	if err := d.step(); err != nil {
		return nil, err
	}
	f, err := d.FS.Open(name)
	return &faultyFile{f, d}, err
}

func (d *faulty) OpenRead(name string) (vfs.File, error) {
	if err := d.step(); err != nil {
		return nil, err
	}
	return d.FS.OpenRead(name)
}

func (d *faulty) Rename(from, to string) error {
	if err := d.step(); err != nil {
		return err
	}
	return d.FS.Rename(from, to)
}

func (d *faulty) Remove(name string) error {
	if err := d.step(); err != nil {
		return err
	}
	return d.FS.Remove(name)
}

type faultyFile struct {
	vfs.File
	dir *faulty
}

func (f *faultyFile) WriteAt(p []byte, at int64) (int, error) {
	if err := f.dir.step(); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, at)
}

func (f *faultyFile) Sync() error {
	if err := f.dir.step(); err != nil {
		return err
	}
	return f.File.Sync()
}

// S2, S22: whatever a crash at any step of a reception leaves, the next run begins without it, and can
// receive the same snapshot.
func TestCrashAtEveryStep(t *testing.T) {
	data := content{engine.Default: {{"a", "1"}, {"b", strings.Repeat("2", 2*blockTarget)}}, engine.Write: {{"w", "3"}}}
	good := build(t, testRegion("", ""), data)
	rapid.Check(t, func(t *rapid.T) {
		mem := vfs.NewMemFS()
		dir := &faulty{FS: mem, left: rapid.IntRange(0, 50).Draw(t, "steps")}
		func() {
			m, err := New(vfs.Dir{FS: dir, Path: "snap"})
			if err != nil {
				return
			}
			to, err := m.Receive(testKey)
			if err != nil {
				return
			}
			if _, err := io.Copy(to, bytes.NewReader(good)); err != nil {
				to.Abort()
				return
			}
			_, _ = to.Commit() // or not: a crash follows
		}()
		mem.Crash(func(n int) int { return rapid.IntRange(0, n).Draw(t, "keep") })
		m := newManager(t, mem.Dir("snap"))
		items, err := m.List()
		require.NoError(t, err)
		require.Empty(t, items)
		_, err = receive(t, m, testKey, good)
		require.NoError(t, err)
		reader, err := m.OpenToInstall(testKey)
		require.NoError(t, err)
		require.Equal(t, data, readAll(t, reader))
	})
}

// A failure other than a crash leaves no file, and its name is not reserved any longer.
func TestFailureAtEveryStep(t *testing.T) {
	good := build(t, testRegion("", ""), content{engine.Default: {{"a", "1"}}})
	failures := 0
	for steps := 0; ; steps++ {
		mem := vfs.NewMemFS()
		dir := &faulty{FS: mem, left: steps}
		m := newManager(t, vfs.Dir{FS: dir, Path: "snap"})
		to, err := m.Receive(testKey)
		if err == nil {
			if _, err = to.Write(good); err == nil {
				_, err = to.Commit()
			} else {
				to.Abort()
			}
		}
		if err == nil {
			break
		}
		failures++
		require.ErrorIs(t, err, errIO)
		require.ErrorContains(t, err, "snap_")
		dir.left = 1000
		to, err = m.Receive(testKey)
		require.NoError(t, err)
		to.Abort()
	}
	require.Equal(t, 4, failures) // open, create, write, rename
}
