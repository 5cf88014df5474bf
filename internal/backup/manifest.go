// Package backup writes the data of a cluster to a directory, and loads it into another cluster.
//
// The directory has a file for each part of the key space, in the format of package snapfile, and the
// manifest, which lists them. docs/reference/formats.md describes both, and every later release reads
// them.
//
//	manifest.go  the contents of the directory
//	spaces.go    raw keys and transactions, with and without keyspaces: which keys belong to whom
//	cluster.go   the regions: which replica serves which part, and what happens when it cannot
//	locks.go     transactions: how the data at one timestamp becomes final
//	write.go     a backup, from the stores to the files
//	restore.go   a restore, and the comparison at its end
//	changes.go   the changes after a backup, with which a restore rebuilds any later moment
package backup

import (
	"bytes"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// ManifestName is the name of the manifest in the directory.
const ManifestName = "backup.json"

// The versions of the manifest and of the files that it lists. Releases without keyspaces read only the
// first.
const (
	format         = 1
	keyspaceFormat = 2
)

// Manifest describes a backup.
type Manifest struct {
	Format int `json:"format"`
	// ID is a random name, by which the next backup refers to this one.
	ID      string            `json:"id"`
	Cluster uint64            `json:"cluster"`
	Data    registration.Data `json:"data"`
	// Keyspaces are the keyspaces of the backup, by ID. If Keyspace is set, the backup has only the keyspace
	// with that name. Otherwise it also has the keys of API version 1.
	Keyspaces []api.Keyspace `json:"keyspaces,omitempty"`
	Keyspace  string         `json:"keyspace,omitempty"`
	// TTL is set if raw values end with the second at which they expire, in eight bytes; 0 means never.
	TTL bool `json:"ttl,omitempty"`
	// Timestamp is the timestamp at which transactional data was read. If the backup has only changes, Since is
	// the timestamp of the earlier backup, whose ID is Base.
	Timestamp uint64 `json:"timestamp,omitempty"`
	Since     uint64 `json:"since,omitempty"`
	Base      string `json:"base,omitempty"`
	// Began is the time when the first command began, and Ended the time when the last one ended. Ended is zero
	// while parts are missing.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended,omitzero"`
	// Total describes all data of the cluster after the restore of this backup and those before it.
	Total Total  `json:"total"`
	Files []File `json:"files"`
}

// Total describes all data of a cluster.
type Total struct {
	// Sum describes the keys that never expire, and Expiring the raw keys with a TTL.
	backup.Sum
	Expiring backup.Sum `json:"expiring,omitzero"`
}

// File describes one file, which has the part of the key space from Start to End. An empty End means the end
// of the key space.
type File struct {
	Name   string  `json:"name"`
	Region uint64  `json:"region"`
	Start  api.Key `json:"start_key"`
	End    api.Key `json:"end_key"`
	// Size is the file's length.
	Size int64 `json:"size"`
	backup.Summary

	// rows is the space of the rows in the file. It is set when a manifest is read.
	rows space
}

// Complete reports whether no part is missing.
func (m *Manifest) Complete() bool { return !m.Ended.IsZero() }

// Open reads the manifest of a complete backup, and checks that all files are there.
func Open(dir string) (*Manifest, error) {
	m, err := read(dir)
	switch {
	case stderrors.Is(err, fs.ErrNotExist):
		return nil, errors.Errorf("%s is no backup: it has no %s", dir, ManifestName)
	case err != nil:
		return nil, err
	case !m.Complete():
		return nil, errors.Errorf("the backup in %s is not finished: run `shoal ctl backup` again with it", dir)
	}
	for _, f := range m.Files {
		info, err := os.Stat(filepath.Join(dir, f.Name))
		if err == nil && info.Size() != f.Size {
			err = errors.Errorf("the file %s has %d bytes, and was written with %d", filepath.Join(dir, f.Name), info.Size(),
				f.Size)
		}
		if err != nil {
			return nil, errors.Annotate(err, "the backup is damaged")
		}
	}
	return m, nil
}

// read reads a manifest. The error is fs.ErrNotExist if there is none.
func read(dir string) (*Manifest, error) {
	name := filepath.Join(dir, ManifestName)
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	m, err := parse(text)
	return m, errors.Annotatef(err, "%s is damaged", name)
}

// parse decodes and checks a manifest.
func parse(text []byte) (*Manifest, error) {
	var version struct{ Format int }
	if err := json.Unmarshal(text, &version); err != nil {
		return nil, err
	}
	if version.Format < 1 || version.Format > keyspaceFormat {
		return nil, errors.Errorf("its format is %d, and this release reads up to %d", version.Format, keyspaceFormat)
	}
	m := new(Manifest)
	if err := json.Unmarshal(text, m); err != nil {
		return nil, err
	}
	if m.Data != registration.RawData && !m.Data.HasTransactions() {
		return nil, errors.Errorf("it has %q data, which this release does not know", m.Data)
	}
	if err := m.checkKeyspaces(); err != nil {
		return nil, err
	}
	for i, f := range m.Files {
		switch {
		case f.Name != filepath.Base(f.Name) || f.Name == "." || f.Name == ManifestName:
			return nil, errors.Errorf("%q cannot be the name of a file of the backup", f.Name)
		case len(f.End) > 0 && bytes.Compare(f.Start, f.End) >= 0:
			return nil, errors.Errorf("the file %s ends before it begins", f.Name)
		case i > 0 && (len(m.Files[i-1].End) == 0 || bytes.Compare(m.Files[i-1].End, f.Start) > 0):
			return nil, errors.Errorf("the files %s and %s have the same keys", m.Files[i-1].Name, f.Name)
		}
	}
	if err := m.locate(); err != nil {
		return nil, err
	}
	if missing := m.missing(); m.Complete() && len(missing) > 0 {
		return nil, errors.Errorf("no file has the keys from %s on", api.Key(missing[0].start))
	}
	return m, nil
}

// add adds a file, in the order of the keys.
func (m *Manifest) add(f File) {
	at, _ := slices.BinarySearchFunc(m.Files, f, func(a, b File) int { return bytes.Compare(a.Start, b.Start) })
	m.Files = slices.Insert(m.Files, at, f)
}

// missing returns the parts of the backup's areas that no file has yet.
func (m *Manifest) missing() (parts []span) {
	files := m.Files
	for _, a := range m.areas() {
		left, ended := a.span, false
		for len(files) > 0 && !ended && left.contains(files[0].Start) {
			f := files[0]
			if files = files[1:]; bytes.Compare(left.start, f.Start) < 0 {
				parts = append(parts, span{left.start, f.Start})
			}
			left.start, ended = f.End, bytes.Equal(f.End, left.end)
		}
		if !ended {
			parts = append(parts, left)
		}
	}
	return parts
}

// sum returns the total of all data. total is that of the earlier backup, if this one has only changes.
func (m *Manifest) sum(total Total) Total {
	for _, f := range m.Files {
		total.Sum.Add(f.Lasting)
		total.Sum.Remove(f.Replaced)
		total.Expiring.Add(f.Expiring)
	}
	return total
}

// save writes the manifest into its directory atomically.
func (m *Manifest) save(dir string) error {
	text, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return err
	}
	return files.Write(filepath.Join(dir, ManifestName), append(text, '\n'), 0o600)
}

// span is a part of the key space. An empty end means the end of the key space.
type span struct{ start, end []byte }

// everything is the whole key space.
var everything = span{start: []byte{}}

func (s span) String() string { return fmt.Sprintf("[%s, %s)", api.Key(s.start), api.Key(s.end)) }

func (s span) contains(key []byte) bool {
	return bytes.Compare(key, s.start) >= 0 && (len(s.end) == 0 || bytes.Compare(key, s.end) < 0)
}

// meet returns the intersection of s with a span that has the same start and this end.
func (s span) meet(end []byte) span {
	if len(s.end) == 0 || len(end) > 0 && bytes.Compare(end, s.end) < 0 {
		return span{s.start, end}
	}
	return s
}
