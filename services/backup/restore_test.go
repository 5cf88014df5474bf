package backup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A backup that is damaged, or does not fit the one before, is refused before the restore begins.
func TestBackupsThatAreNotRestored(t *testing.T) {
	full, later := filepath.Join(t.TempDir(), "full"), filepath.Join(t.TempDir(), "later")
	require.NoError(t, os.CopyFS(full, os.DirFS(samples+"transactional")))
	require.NoError(t, os.CopyFS(later, os.DirFS(samples+"transactional-later")))
	open := func(dirs ...string) error {
		_, err := openChain(t, dirs...)
		return err
	}
	require.NoError(t, open(full, later))
	require.ErrorContains(t, open(later), later+" has only the changes since an earlier one")
	require.ErrorContains(t, open(full, full), "does not have the changes")
	for _, dir := range []string{full, later} {
		name := filepath.Join(dir, ManifestName)
		whole, err := os.ReadFile(name)
		require.NoError(t, err)
		at := strings.Index(string(whole), `"rows": `)
		for _, damaged := range []string{
			"", string(whole[:len(whole)/2]), string(whole[:at]) + `"rows": 7` + string(whole[at+len(`"rows": `):]),
		} {
			require.NoError(t, os.WriteFile(name, []byte(damaged), 0o600))
			require.ErrorContains(t, open(full, later), name+" is damaged")
		}
		require.NoError(t, os.WriteFile(name, whole, 0o600))
	}
	require.NoError(t, os.Remove(filepath.Join(later, "000001.snap")))
	require.ErrorContains(t, open(full, later), filepath.Join(later, "000001.snap"))
}

// A check reads every byte: one that has changed is noticed, and the error names its file.
func TestCheck(t *testing.T) {
	full, later := filepath.Join(t.TempDir(), "full"), filepath.Join(t.TempDir(), "later")
	require.NoError(t, os.CopyFS(full, os.DirFS(samples+"transactional")))
	require.NoError(t, os.CopyFS(later, os.DirFS(samples+"transactional-later")))
	read := uint64(0)
	chain, count := mustOpen(t, full, later), func(rows, _ uint64) { read += rows }
	for _, m := range chain {
		require.NoError(t, m.Check(t.Context(), count))
	}
	require.Greater(t, read, chain[0].Total.Rows)

	name := filepath.Join(full, "000001.snap")
	whole, err := os.ReadFile(name)
	require.NoError(t, err)
	for at := range whole {
		damaged := bytes.Clone(whole)
		damaged[at] ^= 1
		require.NoError(t, os.WriteFile(name, damaged, 0o600))
		err := chain[0].Check(t.Context(), count)
		var d *DamagedError
		require.ErrorAs(t, err, &d, "byte %d", at)
		require.Equal(t, name, d.File)
	}
	require.NoError(t, os.WriteFile(name, whole, 0o600))
	chain[0].Files[0].Lasting.Checksum++ // as for a valid file of another backup
	require.ErrorContains(t, chain[0].Check(t.Context(), count), "which are not those in the manifest")
}

// A store that refuses a row because of its size refuses it again, so the error names the limit and does not
// advise to repeat the restore.
func TestRowsAboveALimit(t *testing.T) {
	dir := "../../test/compat/testdata/backups/raw"
	load := func(refusal error) error {
		refuse := func(context.Context, Part) error { return errors.New(refusal.Error()) }
		options := RestoreOptions{Load: refuse, Puts: refuse, Step: func(string) {}}
		r := &restoring{chain: mustOpen(t, dir), RestoreOptions: options}
		require.NoError(t, r.plan(t.Context()))
		return r.load(t.Context())
	}
	for _, limit := range []error{
		&request.LimitError{What: "key size", Setting: "storage.max-key-size", Actual: 9000, Limit: 8192},
		errors.New("badgerdb: a key of 70000 bytes is too large: the limit is 65522 bytes"),
	} {
		err := load(limit)
		require.ErrorContains(t, err, limit.Error())
		require.ErrorContains(t, err, "refused until the stores' limit is higher")
		require.NotContains(t, err.Error(), "run the command again")
	}
	require.ErrorContains(t, load(errors.New("no leader")), "run the command again to continue")
}

// The range of a difference is that of the smallest part that no backup of the chain divides otherwise.
func TestFirstDifference(t *testing.T) {
	rows := func(n uint64) backup.Sum { return backup.Sum{Rows: n} }
	file := func(start, end string, s backup.Summary) File {
		f := File{Start: api.Key(start), Summary: s}
		if end != "" {
			f.End = api.Key(end)
		}
		return f
	}
	parts := partsOf([]*Manifest{
		{Files: []File{
			file("", "b", backup.Summary{Lasting: rows(1)}), file("b", "c", backup.Summary{Lasting: rows(2)}),
			file("c", "", backup.Summary{Lasting: rows(4), Expiring: rows(8)}),
		}},
		{Files: []File{
			file("", "c", backup.Summary{Lasting: rows(16), Replaced: rows(2)}), file("c", "", backup.Summary{}),
		}},
	})
	require.Equal(t, []File{
		file("", "c", backup.Summary{Lasting: rows(17)}),
		file("c", "", backup.Summary{Lasting: rows(4), Expiring: rows(8)}),
	}, parts)
	found := []backup.Summary{{Lasting: rows(17)}, {Lasting: rows(5), Expiring: rows(7)}}
	require.Equal(t, "the first difference is in the keys [63, )"+
		", with 12 rows in the cluster and 12 in the backup", firstDifference(found, parts, true))
}

// Fewer keys with a TTL than in the backup are no difference once the first of them may have expired.
func TestLostKeysWithATTL(t *testing.T) {
	want := Total{Sum: backup.Sum{Rows: 5}, Expiring: backup.Sum{Rows: 3}}
	require.NoError(t, compare(want, want, true))
	fewer := want
	fewer.Expiring.Rows--
	require.NoError(t, compare(fewer, want, false))
	require.ErrorContains(t, compare(fewer, want, true), "of the keys that expire")
	require.ErrorContains(t, compare(want, fewer, false), "of the keys that expire")
}
