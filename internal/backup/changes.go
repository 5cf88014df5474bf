package backup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/golang/snappy"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/files/records"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/watch"
)

// The changes after a backup of transactions are in the directory changes of the backup. With them, a restore
// rebuilds any moment after the backup.
//
// Each run of the command that follows the changes writes one file. Its name is the timestamp after which it
// contains all changes: that of the backup, or the end of the file before. A file is a sequence of frames
// of package internal/files/records. The payload is a cdcpb.ChangeDataEvent, compressed with snappy: changes,
// and the timestamp up to which the file contains all changes. The changes of a key are in the order of their
// commits.
//
// A file counts up to its first bad record, and the next file repeats what it lacks. changes_damage.go
// distinguishes damage from the incomplete record that a crash may leave.

const (
	changesDir    = "changes"
	changesSuffix = ".changes"
)

// Changes are the changes after a backup.
type Changes struct {
	dir string
	// Keyspace is the name of the keyspace whose transactions change; empty for API version 1. The files have
	// the keys that its clients use, so that a restore can write them to any keyspace.
	Keyspace string
	// first and End are the timestamps between which all changes are there.
	first, End uint64
	names      []string
	file       *os.File // open for writing; nil until the first Append
	failed     bool     // an Append has failed, so the file may end with a bad record
	// last is the last record that was read. damage and torn are nil unless changes are missing behind it.
	last   place
	damage *damage
	torn   *place
	// gap is the earliest gap, and doubt the earliest time from which on gaps may be missed (changes_gaps.go).
	gap, doubt *watch.Gap
}

// OpenChanges finds the changes after the backup in a directory.
func OpenChanges(dir string) (*Changes, *Manifest, error) {
	m, err := Open(dir)
	if err != nil {
		return nil, nil, err
	}
	if m.Data == registration.KeyspaceData && m.Keyspace == "" {
		return nil, nil, errors.Errorf("the backup in %s has all keyspaces, and changes can only follow a backup of one: make it with --keyspace", dir)
	}
	if !m.Data.HasTransactions() {
		return nil, nil, errors.Errorf("the backup in %s has raw keys, whose changes have no timestamps: make another backup instead", dir)
	}
	c := &Changes{dir: filepath.Join(dir, changesDir), first: m.Timestamp, End: m.Timestamp, Keyspace: m.Keyspace}
	entries, err := os.ReadDir(c.dir)
	if err != nil && !os.IsNotExist(err) {
		return nil, nil, err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), changesSuffix) {
			c.names = append(c.names, e.Name())
		}
	}
	return c, m, c.read(func(*cdcpb.ChangeDataEvent) error { return nil })
}

// read calls each for all records, and sets End.
func (c *Changes) read(each func(*cdcpb.ChangeDataEvent) error) error {
	c.End, c.damage, c.torn, c.gap, c.doubt = c.first, nil, nil, nil, nil
	for _, name := range c.names {
		path := filepath.Join(c.dir, name)
		after, err := strconv.ParseUint(strings.TrimSuffix(name, changesSuffix), 10, 64)
		if err != nil {
			return errors.Errorf("%s has no timestamp as its name", path)
		}
		if after > c.End {
			return errors.Errorf("%s is damaged or incomplete: it ends at %s, and the next file begins at %s", c.before(name),
				moment(c.End), moment(after))
		}
		err = c.readFile(path, func(e *cdcpb.ChangeDataEvent) error {
			c.End = max(c.End, e.GetResolvedTs().GetTs())
			c.noteGaps(e)
			return each(e)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// before returns the path of the file before one, or that of the backup.
func (c *Changes) before(name string) string {
	if i := slices.Index(c.names, name); i > 0 {
		return filepath.Join(c.dir, c.names[i-1])
	}
	return filepath.Dir(c.dir)
}

func moment(ts uint64) string { return oracle.GetTimeFromTS(ts).Local().Format(time.DateTime) }

// Append writes a batch that continues at End, durably.
func (c *Changes) Append(b watch.Batch) error {
	if c.file == nil {
		if err := c.create(); err != nil {
			return err
		}
	}
	event := &cdcpb.Event_Entries{}
	for i := range b.Gaps {
		event.Entries = append(event.Entries, gapRow(&b.Gaps[i]))
	}
	for _, change := range b.Changes {
		row := &cdcpb.Event_Row{
			Type: cdcpb.Event_COMMITTED, OpType: cdcpb.Event_Row_PUT, StartTs: change.StartTS,
			CommitTs: change.CommitTS, Key: change.Key, Value: change.Value,
		}
		if change.Deleted {
			row.OpType = cdcpb.Event_Row_DELETE
		}
		event.Entries = append(event.Entries, row)
	}
	e := &cdcpb.ChangeDataEvent{
		Events:     []*cdcpb.Event{{Event: &cdcpb.Event_Entries_{Entries: event}}},
		ResolvedTs: &cdcpb.ResolvedTs{Ts: b.Resolved},
	}
	text, err := e.Marshal()
	if err != nil {
		return err
	}
	payload := snappy.Encode(nil, text)
	if len(payload) > records.MaxPayload {
		return errors.Errorf("a batch of changes has %d bytes, and the limit is %d", len(payload), records.MaxPayload)
	}
	record := records.AppendFrame(nil, func(b []byte) []byte { return append(b, payload...) })
	if _, err = c.file.Write(record); err == nil {
		err = c.file.Sync()
	}
	if c.failed = err != nil; err == nil {
		c.End = max(c.End, b.Resolved)
		c.noteGaps(e)
	}
	return err
}

// create begins a file. If there is one with the same name, it contains nothing that the new one will lack.
func (c *Changes) create() (err error) {
	if err = files.MakeDir(c.dir, 0o700); err != nil {
		return err
	}
	if c.last.path != "" { // the new file continues behind this record, whose sync may have failed
		if err = files.Rewrite(c.last.path, c.last.at); err != nil {
			return err
		}
	}
	name := filepath.Join(c.dir, fmt.Sprintf("%020d%s", c.End, changesSuffix))
	if c.file, err = os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return err
	}
	return files.SyncDir(c.dir)
}

// Close closes the file that is being written. It appends a record without changes first, so that damage of
// the last changes does not look like a torn tail.
func (c *Changes) Close() error {
	if c.file == nil {
		return nil
	}
	var err error
	if !c.failed {
		err = c.Append(watch.Batch{Resolved: c.End})
	}
	return cmp.Or(err, c.file.Close())
}

// Moment returns the timestamp of a time. Commands print times in whole seconds, so the second in which the
// backup was made means the backup itself.
func (c *Changes) Moment(t time.Time) uint64 {
	ts := oracle.GoTimeToTS(t)
	if ts < c.first && t.Unix() == oracle.GetTimeFromTS(c.first).Unix() {
		return c.first
	}
	return ts
}

// Covers returns an error if the state at a timestamp cannot be restored.
func (c *Changes) Covers(until uint64) error {
	if until > c.End && c.damage != nil {
		return c.Damage()
	}
	if until < c.first || until > c.End {
		return errors.Errorf("%s has the changes from %s to %s, and %s is not between them", c.dir, moment(c.first),
			moment(c.End), moment(until))
	}
	return nil
}

// Apply writes the changes up to a timestamp to a cluster that has the backup's data. The changes are written
// in their order, so the last one of each key remains. It returns the number of changes.
func (c *Changes) Apply(ctx context.Context, client *txnkv.Client, until uint64, progress func(rows, bytes uint64),
) (applied uint64, err error) {
	next := new(batch)
	flush := func() error {
		if len(next.keys) == 0 {
			return nil
		}
		if err := commitAgain(ctx, client, next); err != nil {
			return err
		}
		applied += uint64(len(next.keys))
		progress(uint64(len(next.keys)), uint64(next.bytes))
		next = new(batch)
		return nil
	}
	err = c.read(func(e *cdcpb.ChangeDataEvent) error {
		for _, event := range e.Events {
			for _, row := range event.GetEntries().GetEntries() {
				if row.CommitTs > until {
					continue
				}
				next.add(Row{Key: row.Key, Value: row.Value, Delete: row.OpType == cdcpb.Event_Row_DELETE})
				if len(next.keys) >= batchRows || next.bytes >= batchBytes {
					if err := flush(); err != nil {
						return err
					}
				}
			}
		}
		return nil
	})
	if err == nil && until > c.End { // a file has changed since it was opened
		err = c.Covers(until)
	}
	if err == nil {
		err = flush()
	}
	return applied, errors.Annotate(err, "the backup is loaded, and its changes in part: delete the restored rows, and restore again")
}

// commitAgain writes a batch, also after errors for some time: writing it twice does no harm.
func commitAgain(ctx context.Context, client *txnkv.Client, b *batch) error {
	begun := time.Now()
	for {
		err := commit(ctx, client, b)
		if err == nil || ctx.Err() != nil || time.Since(begun) > patience {
			return err
		}
		if err := pause(ctx, longestPause); err != nil {
			return err
		}
	}
}
