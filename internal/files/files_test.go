package files

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestWriteReplacesTheWholeFile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	require.NoError(t, MakeDir(dir, 0o750))
	require.NoError(t, MakeDir(dir, 0o750))
	name := filepath.Join(dir, "f")
	require.NoError(t, Write(name, []byte("long old content"), 0o600))
	require.NoError(t, Write(name, []byte("new"), 0o640))
	got, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, "new", string(got))
	info, err := os.Stat(name)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o640), info.Mode().Perm())

	full := errors.New("no space left")
	require.ErrorIs(t, Replace(name, 0o600, func(w io.Writer) error {
		_, err := io.WriteString(w, "half")
		return errors.Join(err, full)
	}), full)
	got, err = os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, "new", string(got), "a failure leaves the old file")
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, left, 1, "and nothing beside it")
}

// A pipe cannot be synced, like the directories of some network file systems.
func TestSyncDirWhereDirectoriesCannotBeSynced(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	end, err := os.OpenFile(pipe, os.O_RDWR, 0)
	require.NoError(t, err)
	defer end.Close()
	require.ErrorIs(t, end.Sync(), syscall.EINVAL)
	require.NoError(t, SyncDir(pipe))
}

func TestIsFull(t *testing.T) {
	require.True(t, IsFull(&os.PathError{Op: "write", Err: syscall.ENOSPC}))
	require.True(t, IsFull(&os.PathError{Op: "write", Err: syscall.EDQUOT}))
	require.False(t, IsFull(syscall.EIO))
	require.False(t, IsFull(nil))
}

func TestText(t *testing.T) {
	for in, want := range map[string]string{
		"":                              "",
		"a":                             "a",
		"\xef\xbb\xbfa\xff":             "a\xff",
		"k\xe4se\x00\x00":               "k\xe4se\x00\x00",
		"\xff\xfea\x00\xe4\x00":         "aä",
		"\xfe\xff\x00a\xd8\x3d\xde\x00": "a\U0001f600",
		"{\x00}\x00":                    "{\x00}\x00",
	} {
		got, err := io.ReadAll(Text(iotest.OneByteReader(strings.NewReader(in))))
		require.NoError(t, err, "%q", in)
		require.Equal(t, want, string(got), "%q", in)
	}
	_, err := io.ReadAll(Text(iotest.ErrReader(os.ErrClosed)))
	require.ErrorIs(t, err, os.ErrClosed)
}

// Text returns the original string, whatever encoding an editor has used.
func TestTextReadsWhatEditorsSave(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.String().Filter(func(s string) bool {
			return utf8.ValidString(s) &&
				!strings.HasPrefix(s, "\x00")
		}).Draw(t, "text")
		wide := []byte("\xff\xfe")
		for _, u := range utf16.Encode([]rune(s)) {
			wide = append(wide, byte(u), byte(u>>8))
		}
		for _, saved := range []string{string(wide), "\xef\xbb\xbf" + s} {
			got, err := io.ReadAll(Text(strings.NewReader(saved)))
			require.NoError(t, err)
			require.Equal(t, s, string(got))
		}
	})
}

// A program that writes lines into a pipe gets its answers line by line.
func TestTextDoesNotWaitForMore(t *testing.T) {
	for _, line := range []string{"ok\n", "\xff\xfeo\x00k\x00\n\x00"} {
		r, w := io.Pipe()
		go func() { _, _ = io.WriteString(w, line) }()
		got := make([]byte, 100)
		n, err := io.ReadAtLeast(Text(r), got, 3)
		require.NoError(t, err)
		require.Equal(t, "ok\n", string(got[:n]))
		require.NoError(t, w.Close())
	}
}
