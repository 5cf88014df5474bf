//go:build e2e

package compat

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// sizeRecord is the record with the length of a file whose zeros at the end are omitted, because logs are
// preallocated.
const sizeRecord = "SHOAL.size"

// pack writes the files below dir to a compressed archive.
func pack(t *testing.T, dir, archive string) {
	out, err := os.Create(archive)
	require.NoError(t, err)
	defer out.Close()
	compressed, err := gzip.NewWriterLevel(out, gzip.BestCompression)
	require.NoError(t, err)
	w := tar.NewWriter(compressed)
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		if d.IsDir() {
			return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o755})
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		size := strconv.Itoa(len(text))
		text = bytes.TrimRight(text, "\x00")
		if err := w.WriteHeader(&tar.Header{
			Name: name, Mode: 0o644, Size: int64(len(text)),
			PAXRecords: map[string]string{sizeRecord: size},
		}); err != nil {
			return err
		}
		_, err = w.Write(text)
		return err
	}))
	require.NoError(t, w.Close())
	require.NoError(t, compressed.Close())
}

// unpack writes the files of an archive below dir.
func unpack(t *testing.T, archive, dir string) {
	in, err := os.Open(archive)
	require.NoError(t, err)
	defer in.Close()
	compressed, err := gzip.NewReader(in)
	require.NoError(t, err)
	for r := tar.NewReader(compressed); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			require.NoError(t, os.MkdirAll(path, 0o755))
			continue
		}
		text, err := io.ReadAll(r)
		require.NoError(t, err)
		size, err := strconv.ParseInt(h.PAXRecords[sizeRecord], 10, 64)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, text, 0o644))
		require.NoError(t, os.Truncate(path, size))
	}
}
