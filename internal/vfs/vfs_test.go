package vfs_test

import (
	"io"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
)

func write(t *testing.T, d vfs.Dir, name, text string) *vfs.Writer {
	w, err := d.Create(name)
	require.NoError(t, err)
	_, err = io.WriteString(w, text)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, w.Close()) })
	return w
}

// contents returns all files as name=content.
func contents(t *testing.T, d vfs.Dir) (all []string) {
	names, err := d.List()
	require.NoError(t, err)
	for _, name := range names {
		r, err := d.Open(name)
		require.NoError(t, err)
		text, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		all = append(all, name+"="+string(text))
	}
	return all
}

func TestBothFileSystemsAgree(t *testing.T) {
	for _, d := range []vfs.Dir{{FS: vfs.OS{}, Path: t.TempDir()}, vfs.NewMemFS().Dir("dir")} {
		write(t, d, "a", "a long text")
		write(t, d, "a", "short")
		write(t, d, "b", "replaced")
		require.NoError(t, d.Rename("a", "b"))
		require.NoError(t, d.Truncate("b", 2))
		w, err := d.Append("b")
		require.NoError(t, err)
		_, err = io.WriteString(w, "oal")
		require.NoError(t, err)
		require.NoError(t, w.Close())
		require.NoError(t, d.Remove("missing"))
		require.ErrorIs(t, d.Truncate("missing", 0), fs.ErrNotExist)
		require.Equal(t, []string{"b=shoal"}, contents(t, d))
	}
}

func TestCrash(t *testing.T) {
	mem := vfs.NewMemFS()
	d := mem.Dir("dir")
	w := write(t, d, "a", "synced")
	require.NoError(t, w.Sync())
	require.NoError(t, d.Sync())
	tail := strings.Repeat("x", 1024)
	_, err := io.WriteString(w, tail)
	require.NoError(t, err)
	require.NoError(t, d.Rename("a", "b"))

	require.Equal(t, []string{"b=synced" + tail}, contents(t, mem.AfterCrash(func(n int) int { return n }).Dir("dir")))
	choices := []int{0, 1, 0, 0, 1} // no rename, and of three sectors only the last
	torn := mem.AfterCrash(func(int) (n int) { n, choices = choices[0], choices[1:]; return n })
	require.Equal(t, []string{"a=synced" + string(make([]byte, 1018)) + tail[:6]}, contents(t, torn.Dir("dir")))

	mem.Crash(nil)
	require.Equal(t, []string{"a=synced"}, contents(t, d))
	require.Error(t, w.Sync())
}

func TestOnlyARewriteRepairsAFailedSync(t *testing.T) {
	mem := vfs.NewMemFS()
	d := mem.Dir("dir")
	w := write(t, d, "a", "text")
	require.NoError(t, d.Sync())
	mem.FailSyncs(syscall.EIO)
	require.ErrorIs(t, w.Sync(), syscall.EIO)
	mem.FailSyncs(nil)
	require.NoError(t, w.Sync())
	require.Equal(t, []string{"a="}, contents(t, mem.AfterCrash(nil).Dir("dir")))
	require.NoError(t, d.Rewrite("a", 0))
	require.Equal(t, []string{"a=text"}, contents(t, mem.AfterCrash(nil).Dir("dir")))
}

func TestAFullDiskTakesWhatFits(t *testing.T) {
	mem := vfs.NewMemFS()
	mem.SetCapacity(6)
	n, err := io.WriteString(write(t, mem.Dir("dir"), "a", "1234"), "5678")
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.Equal(t, 2, n)
}
