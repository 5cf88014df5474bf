// Package backup (internal) writes the data of a cluster to a directory or an object store, and loads it into
// another cluster. All data flows through the command, so no store or scheduler holds a credential or a key.
//
// A backup has a file for each part of the key space, in the format of package snapfile, and the manifest,
// which lists them. Every later release reads them; docs/reference/formats.md describes them.
//
// Object stores have no rename, no append and no lock that all of them honour. So safety rests on one rule:
// no writer overwrites or deletes what another has written. Each start of a command is a run with a random
// name, which is part of the name of each object that it writes.
//
//	manifest.go    the contents of a backup
//	spaces.go      raw keys and transactions, with and without keyspaces: which keys belong to whom
//	cluster.go     the regions: which replica serves which part, and what happens when it cannot
//	locks.go       transactions: how the data at one timestamp becomes final
//	run.go         how runs avoid doing the same work
//	write.go       a backup, from the stores to the files
//	restore.go     a restore, and the comparison at its end
//	changes.go     the log of changes after a backup, with which a restore rebuilds any later moment
//	follow.go      writing the log
//	replay.go      loading the log
//	bindings.go    leases and TTLs of transactions
//	prefix.go      a restore of one prefix into a running cluster
//	settings.go    settings, placement rules and grants
//	generation.go  the backups of a schedule; retention.go deletes them, and service.go makes them
//	standby.go     a restore that continues with the log until a promotion
//	choice.go      which generation restores a moment; catalog.go reads what that decision needs
package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// ManifestName is the name of the manifest.
const ManifestName = "backup.json"

// format is the version of the manifest and of the files that it lists. In formats 1 and 2 (with keyspaces)
// the manifest has no checksum, and also records the progress of an unfinished backup.
const format = 3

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
	// EmptyValues is set if the backup has all keys of transactions with an empty value. A backup of changes
	// then marks its values (backup.WithEmptyValues).
	EmptyValues bool `json:"empty_values,omitempty"`
	// Scheduled is set for a generation, which retention may delete.
	Scheduled bool `json:"scheduled,omitempty"`
	// Restoring names the keyspaces that were being restored during the backup, which may lack their rows.
	Restoring []string `json:"restoring,omitempty"`
	// Outdated has the results of lease.Outdated by keyspace: their keys are permanent, although the files bind
	// them to a lease or a deadline.
	Outdated map[string][]string `json:"outdated,omitempty"`
	// Began is the time when the first command began, and Ended the time when the last one ended. Ended is zero
	// while parts are missing.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended,omitzero"`
	// Total describes all data of the cluster after the restore of this backup and those before it.
	Total Total  `json:"total"`
	Files []File `json:"files"`

	// place has the backup, and listing is its content when it was opened.
	place   *storage.Place
	listing []storage.Object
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
	// Size is the file's length as it is stored.
	Size int64 `json:"size"`
	// OtherFamilies is set if the file has raw keys of another column family than default. Formats 1 and 2 do
	// not record that.
	OtherFamilies bool `json:"other_families,omitempty"`
	backup.Summary

	// rows is the space of the rows in the file. It is set when a manifest is read.
	rows space
}

// Complete reports whether no part is missing.
func (m *Manifest) Complete() bool { return !m.Ended.IsZero() }

// Moment returns the timestamp of the backup's state. For raw keys, that is the beginning of the backup.
func (m *Manifest) Moment() uint64 { return cmp.Or(m.Timestamp, timestamp.At(m.Began)) }

// Place returns where the backup is.
func (m *Manifest) Place() *storage.Place { return m.place }

// Open reads the manifest of a complete backup, and checks that all files are there.
func Open(ctx context.Context, place *storage.Place) (*Manifest, error) {
	listing, err := place.List(ctx)
	if err != nil {
		return nil, err
	}
	m, err := read(ctx, place, listing)
	switch {
	case err != nil:
		return nil, err
	case m == nil && !slices.ContainsFunc(listing, isRun):
		return nil, errors.Errorf("%s is no backup: it has no %s", place, ManifestName)
	case m == nil || !m.Complete():
		return nil, errors.Errorf("the backup in %s is not finished: run `shoal ctl backup` again with it", place)
	}
	for i := range m.Files {
		if err := m.checkListed(&m.Files[i]); err != nil {
			return nil, errors.Annotate(err, "the backup is damaged")
		}
	}
	return m, nil
}

// find returns the object with a name in a listing.
func find(listing []storage.Object, name string) (storage.Object, bool) {
	at, found := slices.BinarySearchFunc(listing, name, func(o storage.Object, name string) int {
		return strings.Compare(o.Name, name)
	})
	if !found {
		return storage.Object{}, false
	}
	return listing[at], true
}

// checkListed returns an error unless the listing has a file with its size.
func (m *Manifest) checkListed(f *File) error {
	switch o, found := find(m.listing, f.Name); {
	case !found:
		return errors.Errorf("the file %s is missing", m.place.Path(f.Name))
	case m.place.CheckKey(o) != nil:
		return m.place.CheckKey(o)
	case o.Size != f.Size:
		return errors.Errorf("the file %s has %d bytes, and was written with %d", m.place.Path(f.Name), o.Size, f.Size)
	}
	return nil
}

// read reads the manifest in a listing. It returns nil if there is none.
func read(ctx context.Context, place *storage.Place, listing []storage.Object) (m *Manifest, err error) {
	o, found := find(listing, ManifestName)
	if !found {
		return nil, nil
	}
	err = readObject(ctx, place, o, func(text []byte) (err error) {
		m, err = parse(text)
		return err
	})
	if err != nil {
		return nil, err
	}
	m.place, m.listing = place, listing
	return m, nil
}

// parse decodes and checks a manifest.
func parse(text []byte) (*Manifest, error) {
	var version struct{ Format int }
	if err := json.Unmarshal(text, &version); err != nil {
		return nil, err
	}
	if version.Format < 1 || version.Format > format {
		return nil, errors.Errorf("its format is %d, and this release reads up to %d", version.Format, format)
	}
	if err := checkSeal(text, version.Format >= format); err != nil {
		return nil, err
	}
	m := new(Manifest)
	if err := json.Unmarshal(text, m); err != nil {
		return nil, err
	}
	return m, m.check()
}

// check returns an error if no backup can have this manifest, and finds the space of each file.
func (m *Manifest) check() error {
	if m.Data != registration.RawData && !m.Data.HasTransactions() {
		return errors.Errorf("it has %q data, which this release does not know", m.Data)
	}
	if err := m.checkKeyspaces(); err != nil {
		return err
	}
	for i, f := range m.Files {
		switch {
		case f.Name != filepath.Base(f.Name) || f.Name == "." || f.Name == ManifestName:
			return errors.Errorf("%q cannot be the name of a file of the backup", f.Name)
		case len(f.End) > 0 && bytes.Compare(f.Start, f.End) >= 0:
			return errors.Errorf("the file %s ends before it begins", f.Name)
		case i > 0 && (len(m.Files[i-1].End) == 0 || bytes.Compare(m.Files[i-1].End, f.Start) > 0):
			return errors.Errorf("the files %s and %s have the same keys", m.Files[i-1].Name, f.Name)
		}
	}
	if err := m.locate(); err != nil {
		return err
	}
	if missing := m.missing(); m.Complete() && len(missing) > 0 {
		return errors.Errorf("no file has the keys from %s on", api.Key(missing[0].Start))
	}
	return nil
}

// add adds a file, in the order of the keys.
func (m *Manifest) add(f File) {
	at, _ := slices.BinarySearchFunc(m.Files, f, func(a, b File) int { return bytes.Compare(a.Start, b.Start) })
	m.Files = slices.Insert(m.Files, at, f)
}

// missing returns the parts of the backup's areas that no file has yet.
func (m *Manifest) missing() (parts []keyrange.Range) {
	files := m.Files
	for _, a := range m.areas() {
		left, ended := a.Range, false
		for len(files) > 0 && !ended && left.Contains(files[0].Start) {
			f := files[0]
			if files = files[1:]; bytes.Compare(left.Start, f.Start) < 0 {
				parts = append(parts, keyrange.Range{Start: left.Start, End: f.Start})
			}
			left.Start, ended = f.End, bytes.Equal(f.End, left.End)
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

// everything is the whole key space.
var everything = keyrange.Range{Start: []byte{}}
