package backup

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

func sample() *Manifest {
	m := &Manifest{
		Format: 1, ID: "0123456789abcdef", Cluster: 7, Data: registration.TxnData, Timestamp: 9,
		Began: time.Unix(1, 0).UTC(),
	}
	m.add(File{Name: "000002.snap", Region: 4, Start: []byte("m"), Summary: backup.Summary{
		Lasting: backup.Sum{Rows: 2, Bytes: 3, Checksum: 4}, Replaced: backup.Sum{Rows: 1, Bytes: 1, Checksum: 5},
	}})
	m.add(File{Name: "000001.snap", Region: 2, End: []byte("m")})
	return m
}

func placeOf(t *testing.T, dir string) *storage.Place {
	p, err := storage.Open(dir, storage.Options{})
	require.NoError(t, err)
	return p
}

func openChain(t *testing.T, dirs ...string) ([]*Manifest, error) {
	var places []*storage.Place
	for _, dir := range dirs {
		places = append(places, placeOf(t, dir))
	}
	return OpenChain(t.Context(), places...)
}

func mustOpen(t *testing.T, dirs ...string) []*Manifest {
	chain, err := openChain(t, dirs...)
	require.NoError(t, err)
	return chain
}

// A changed bit anywhere in a manifest is noticed, also one that makes its format an earlier one.
func TestManifestHasAChecksum(t *testing.T) {
	m := sample()
	m.Format = format
	text, err := seal(m)
	require.NoError(t, err)
	_, err = parse(text)
	require.NoError(t, err)
	for i := range 2 * len(text) {
		text[i/2] ^= 1 << (i % 2)
		_, err := parse(text)
		require.Error(t, err, "%s", text)
		text[i/2] ^= 1 << (i % 2)
	}
}

func TestManifest(t *testing.T) {
	m := sample()
	require.Empty(t, m.missing())
	m.Total, m.Ended = m.sum(Total{Sum: backup.Sum{Rows: 10, Bytes: 10, Checksum: 2}}), time.Unix(2, 0).UTC()
	require.Equal(t, backup.Sum{Rows: 11, Bytes: 12, Checksum: 1}, m.Total.Sum)
	dir := t.TempDir()
	text, err := seal(m)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, ManifestName), text, 0o600))
	_, err = Open(t.Context(), placeOf(t, dir))
	require.ErrorContains(t, err, "000001.snap is missing")
	for _, f := range m.Files {
		require.NoError(t, os.WriteFile(filepath.Join(dir, f.Name), nil, 0o600))
	}
	got, err := Open(t.Context(), placeOf(t, dir))
	require.NoError(t, err)
	require.Equal(t, m.Total, got.Total)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "000002.snap"), []byte("longer"), 0o600))
	_, err = Open(t.Context(), placeOf(t, dir))
	require.ErrorContains(t, err, "000002.snap has 6 bytes, and was written with 0")
}

func TestMissingParts(t *testing.T) {
	m := &Manifest{}
	require.Equal(t, []keyrange.Range{{Start: []byte{}}}, m.missing())
	m.add(File{Start: []byte("m"), End: []byte("p")})
	m.add(File{Start: []byte("b"), End: []byte("d")})
	require.Equal(t, []keyrange.Range{
		{Start: []byte{}, End: []byte("b")}, {Start: []byte("d"), End: []byte("m")}, {Start: []byte("p")},
	}, m.missing())
	require.Equal(t, []keyrange.Range{{Start: []byte("d"), End: []byte("f")}, {Start: []byte("f"), End: []byte("m")}},
		divide(m.missing()[1], [][]byte{[]byte("a"), []byte("d"), []byte("f"), []byte("m"), []byte("z")}))
}

func TestManifestsThatAreRefused(t *testing.T) {
	text, err := json.Marshal(sample())
	require.NoError(t, err)
	for _, tc := range [][3]string{
		{`"format":1`, `"format":4`, "its format is 4, and this release reads up to 3"},
		{`"format":1`, `"format":3`, "its checksum is wrong"},
		{`"format":1`, `"format":0`, "its format is 0"},
		{`"data":"transactional"`, `"data":"other"`, "which this release does not know"},
		{`000001.snap`, `../000001.snap`, "cannot be the name of a file"},
		{`"end_key":"6D"`, `"end_key":"6E"`, "have the same keys"},
		{`"start_key":"6D"`, `"start_key":"6D","end_key":"6C"`, ""},
		{`"began"`, `"ended":"2026-01-01T00:00:00Z","began"`, ""},
	} {
		changed := strings.Replace(string(text), tc[0], tc[1], 1)
		require.NotEqual(t, string(text), changed)
		_, err := parse([]byte(changed))
		if tc[2] == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, tc[2])
		}
	}
	gap := strings.Replace(string(text), `"end_key":"6D"`, `"end_key":"6C"`, 1)
	_, err = parse([]byte(strings.Replace(gap, `"began"`, `"ended":"2026-01-01T00:00:00Z","began"`, 1)))
	require.ErrorContains(t, err, "no file has the keys from 6C on")
}

// FuzzManifest checks that no text makes the reader panic, and that what it accepts can be written and read
// again.
func FuzzManifest(f *testing.F) {
	text, err := json.Marshal(sample())
	require.NoError(f, err)
	f.Add(text)
	f.Add([]byte(`{"format":1,"data":"raw","ended":"2026-01-01T00:00:00Z","files":[{"name":"a"}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		m, err := parse(text)
		if err != nil {
			return
		}
		again, err := seal(m)
		if err != nil {
			return // a year that JSON does not have
		}
		read, err := parse(again)
		require.NoError(t, err)
		require.Equal(t, m.missing(), read.missing())
		require.Equal(t, len(m.Files), len(read.Files))
	})
}
