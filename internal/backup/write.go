package backup

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/hex"
	stderrors "errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/barrier"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Options configure a backup.
type Options struct {
	// Since is the directory of an earlier backup, or empty. If it is set, only later changes are written.
	Since string
	// Keyspace is the name of the only keyspace to back up. If it is empty, the backup has all data.
	Keyspace string
	// Rate limits how many bytes a store sends in a second; 0 means no limit.
	Rate int
	// Keep is how long old versions are kept after the backup, so that the next one can contain only changes.
	Keep time.Duration
	// Begin is called once, with the expected size of all keys and values, which is an estimate. Then Progress
	// is called with the rows and bytes of each finished part, one call at a time.
	Begin    func(bytes uint64)
	Progress func(rows, bytes uint64)
}

// writing is a backup in progress.
type writing struct {
	Options
	*Cluster
	dir    string
	base   *Manifest // of Options.Since; nil for a full backup
	limits sync.Map  // a *rate.Limiter for each store

	mu       sync.Mutex // guards the fields below
	manifest *Manifest
	next     int // number of the next file
	saved    time.Time
}

// continueFor is how long an interrupted backup of transactions can be continued: old versions are kept until
// then.
const continueFor = time.Hour

// saveEvery is how often the manifest is saved during a backup.
const saveEvery = 2 * time.Second

// Write makes a backup in a directory, or continues one that was interrupted there.
func Write(ctx context.Context, c *Cluster, dir string, o Options) (*Manifest, error) {
	w := &writing{Options: o, Cluster: c, dir: dir, next: 1}
	if err := w.begin(ctx); err != nil {
		return nil, err
	}
	run := w.run
	if w.manifest.Data.HasTransactions() {
		oldest := w.manifest.Timestamp
		if w.base != nil {
			oldest = w.manifest.Since
		}
		run = func(ctx context.Context) error {
			pd, name := c.client.GetPDClient(), barrierOf(w.manifest.ID)
			return barrier.During(ctx, pd, name, oldest, continueFor, func(ctx context.Context) error {
				if err := c.settle(ctx, w.manifest.transactions(), w.manifest.Timestamp); err != nil {
					return err
				}
				return w.run(ctx)
			})
		}
	}
	switch err := run(ctx); {
	case stderrors.Is(err, barrier.ErrGone):
		return nil, w.gone()
	case err != nil:
		return nil, errors.Annotatef(err, "the backup in %s is not finished, run the command again to continue", dir)
	}
	var err error
	if w.manifest.Data.HasTransactions() {
		err = barrier.Set(ctx, c.client.GetPDClient(), barrierOf(w.manifest.ID), w.manifest.Timestamp, o.Keep) // 0 removes it
		if o.Keep == 0 {
			err = nil // the barrier expires by itself
		}
		err = errors.Annotatef(err, "the backup in %s is complete, but a later one with --since may not be possible", dir)
	}
	return w.manifest, err
}

// barrierOf returns the name of the barrier that keeps old versions for a backup.
func barrierOf(id string) string { return "shoal-backup-" + id }

// gone returns the error for missing versions, with advice.
func (w *writing) gone() error {
	if w.base != nil {
		return errors.Errorf("the changes since the backup in %s are no longer known, because gc has deleted old versions: "+
			"make a full backup, and give it --keep with the time until the next one", w.Since)
	}
	return errors.Errorf("the backup in %s was interrupted for too long: old versions were collected as garbage. Delete it, and start a new backup",
		w.dir)
}

// begin reads the manifest in the directory, or creates a new one.
func (w *writing) begin(ctx context.Context) (err error) {
	if w.Since != "" {
		if w.base, err = Open(w.Since); err != nil {
			return err
		}
	}
	cluster, err := w.pd.Cluster(ctx)
	if err != nil {
		return err
	}
	switch {
	case cluster.Data == "":
		return errors.New("the cluster has never been written to: there is nothing to back up")
	case cluster.Data != registration.KeyspaceData && w.Keyspace != "":
		return errors.Errorf("the cluster holds %s data, and has no keyspaces: leave --keyspace out", cluster.Data)
	case cluster.Data == registration.KeyspaceData && w.Keyspace == "" && w.Keep > 0:
		return errors.New("--keep is for the changes after the backup, and these can only follow a backup of one keyspace: " +
			"leave it out, or choose one with --keyspace")
	case w.base != nil && cluster.Data == registration.KeyspaceData:
		return errors.New("keyspaces have raw keys, and these have no versions that would show changes: back them up without --since")
	case w.base != nil && cluster.Data != registration.TxnData:
		return errors.New("raw keys have no versions that would show changes: back them up without --since")
	}
	if w.base != nil {
		if err := w.Check(ctx, w.Since, w.base); err != nil {
			return err
		}
	}
	if err := files.MakeDir(w.dir, 0o700); err != nil {
		return err
	}
	w.manifest, err = read(w.dir)
	if stderrors.Is(err, fs.ErrNotExist) {
		return w.create(ctx, cluster.Data)
	}
	if err != nil {
		return err
	}
	return w.resume(cluster.Data)
}

// create starts a new backup, which needs an empty directory.
func (w *writing) create(ctx context.Context, data registration.Data) error {
	there, err := w.others()
	if err != nil {
		return err
	}
	for _, f := range there {
		if !isPartial(f.Name()) {
			return errors.Errorf("%s has other files in it, such as %s: a backup needs a directory of its own", w.dir, f.Name())
		}
		if err := os.Remove(filepath.Join(w.dir, f.Name())); err != nil {
			return err
		}
	}
	id := make([]byte, 8)
	_, _ = rand.Read(id) // never fails
	w.manifest = &Manifest{Format: format, ID: hex.EncodeToString(id), Cluster: w.id, Data: data, Began: time.Now().UTC()}
	if data != registration.KeyspaceData { // each of its values has its own
		if w.manifest.TTL, err = w.hasTTL(ctx); err != nil {
			return err
		}
	}
	if data == registration.KeyspaceData {
		w.manifest.Format, w.manifest.Keyspace = keyspaceFormat, w.Keyspace
		if w.manifest.Keyspaces, err = w.keyspaces(ctx); err != nil {
			return err
		}
	}
	if data.HasTransactions() {
		if w.manifest.Timestamp, err = w.client.GetTimestamp(ctx); err != nil {
			return err
		}
	}
	if w.base != nil {
		w.manifest.Since, w.manifest.Base = w.base.Timestamp, w.base.ID
	}
	return w.manifest.save(w.dir)
}

// keyspaces returns the keyspaces to back up.
func (w *writing) keyspaces(ctx context.Context) ([]api.Keyspace, error) {
	all, err := w.pd.Keyspaces(ctx)
	all = slices.DeleteFunc(all, func(k api.Keyspace) bool {
		return k.Creating || k.State == api.KeyspaceArchived || w.Keyspace != "" && k.Name != w.Keyspace
	})
	for i := range all { // they describe this cluster at this moment
		all[i].Usage, all[i].Full, all[i].Fragmented = api.KeyspaceUsage{}, false, false
	}
	if err == nil && len(all) == 0 {
		return nil, errors.Errorf("keyspace %q does not exist: `shoal ctl keyspace list` shows all", w.Keyspace)
	}
	return all, err
}

// resume continues a backup. Files that the manifest does not list are incomplete.
func (w *writing) resume(data registration.Data) error {
	m := w.manifest
	base := ""
	if w.base != nil {
		base = w.base.ID
	}
	switch {
	case m.Complete():
		return errors.Errorf("%s has a complete backup already: choose another directory", w.dir)
	case m.Cluster != w.id || m.Data != data:
		return errors.Errorf("%s has the beginning of a backup of another cluster: choose another directory", w.dir)
	case m.Keyspace != w.Keyspace:
		return errors.Errorf("the backup in %s was begun with another --keyspace: give the same one, or choose another directory", w.dir)
	case m.Base != base:
		return errors.Errorf("the backup in %s was begun with another --since: give the same one, or choose another directory", w.dir)
	}
	there, err := w.others()
	if err != nil {
		return err
	}
	listed := make(map[string]bool)
	for _, f := range m.Files {
		listed[f.Name] = true
		w.next = max(w.next, numberOf(f.Name)+1)
	}
	for _, f := range there {
		if isPartial(f.Name()) || numberOf(f.Name()) > 0 && !listed[f.Name()] {
			if err := os.Remove(filepath.Join(w.dir, f.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// LockName is the name under which the command locks the directory.
const LockName = "backup"

// others returns the files in the directory, except for the lock file.
func (w *writing) others() ([]os.DirEntry, error) {
	all, err := os.ReadDir(w.dir)
	return slices.DeleteFunc(all, func(e os.DirEntry) bool { return e.Name() == LockName+".lock" }), err
}

// fileName is the form of the files' names.
const fileName = "%06d.snap"

// numberOf returns the number in a file's name, or 0 if it has another form.
func numberOf(name string) int {
	n, err := strconv.Atoi(strings.TrimSuffix(name, filepath.Ext(name)))
	if err != nil || fmt.Sprintf(fileName, n) != name {
		return 0
	}
	return n
}

// isPartial reports whether a file is an incomplete manifest that a killed command left.
func isPartial(name string) bool { return strings.HasPrefix(name, "."+ManifestName+".partial-") }

// run writes the missing files, and then completes the manifest.
func (w *writing) run(ctx context.Context) error {
	missing := w.manifest.missing()
	size, err := w.sizeOf(ctx, missing)
	if err != nil {
		return err
	}
	w.Begin(size)
	err = w.each(ctx, missing, w.part)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		_ = w.manifest.save(w.dir) // if this fails, the next run writes some parts again
		return err
	}
	var base Total
	if w.base != nil {
		base = w.base.Total
	}
	w.manifest.Total, w.manifest.Ended = w.manifest.sum(base), time.Now().UTC()
	return w.manifest.save(w.dir)
}

// part writes the file with a part of a region.
func (w *writing) part(ctx context.Context, at *replica) error {
	w.mu.Lock()
	name := fmt.Sprintf(fileName, w.next)
	w.next++
	w.mu.Unlock()
	path := filepath.Join(w.dir, name)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	file, err := w.receive(ctx, at, name, f)
	if err == nil {
		err = f.Sync()
	}
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err != nil {
		_ = os.Remove(path) // if this fails, the next run removes the file
		return err
	}
	return w.done(file)
}

// receive writes the rows that a replica sends to a file as they arrive, and verifies them.
func (w *writing) receive(ctx context.Context, at *replica, name string, f *os.File) (file File, err error) {
	m, req := w.manifest, &at.request
	at.selects(m.Data, m.Since, m.Timestamp)
	layout := req.Context.ApiVersion
	if m.TTL {
		layout = keyspace.V1TTL
	}
	var came backup.Summary
	check := snapfile.NewChecker(name, at.region, func(cf engine.CF, key, value []byte) error {
		value, expiry, err := keyspace.SplitValue(layout, value)
		if err != nil {
			return err
		}
		if m.Since == 0 || len(value) > 0 { // else it is a deletion
			came.AddRow(byte(cf), key, value, expiry)
		}
		return nil
	})
	out := bufio.NewWriterSize(f, writtenAtOnce)
	if w.Rate > 0 {
		req.RateLimit = uint64(w.Rate)
		out = bufio.NewWriterSize(&steadyFile{File: f}, writtenAtOnce)
	}
	limit := w.limit(at.store)
	file.Summary, err = backup.Read(ctx, at, req, func(stream grpc.ClientStream) error {
		return transport.ReceiveFile(stream, func(piece []byte) error {
			if err := wait(ctx, limit, len(piece)); err != nil {
				return err
			}
			if _, err := check.Write(piece); err != nil {
				return err
			}
			_, err := out.Write(piece)
			return err
		})
	})
	if err != nil {
		return file, err
	}
	meta, err := check.Finish()
	if err != nil {
		return file, err
	}
	if sent := file.Summary; came.Lasting != sent.Lasting || came.Expiring != sent.Expiring {
		return file, errors.Errorf("the store has read %s, and %s came", sent.Lasting, came.Lasting)
	}
	file.Name, file.Region, file.Start, file.End, file.Size = name, at.region, req.StartKey, req.EndKey, int64(meta.Size)
	return file, out.Flush()
}

// writtenAtOnce is the number of bytes that are written to a file at a time.
const writtenAtOnce = 256 << 10

// steadyFile writes its data to disk continuously. If the kernel kept the whole file in its cache until the
// end, a store on the same disk would wait for it when it syncs its log.
type steadyFile struct {
	*os.File
	at int64
}

func (f *steadyFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	writeBack(f.File, f.at, int64(n))
	f.at += int64(n)
	return n, err
}

// limit returns a store's limiter, or nil.
func (w *writing) limit(store uint64) *rate.Limiter {
	if w.Rate <= 0 {
		return nil
	}
	l, _ := w.limits.LoadOrStore(store, rate.NewLimiter(rate.Limit(w.Rate), max(w.Rate/10, 1)))
	return l.(*rate.Limiter)
}

// wait returns when n more bytes may be received. The stream's flow control then slows the store down too.
func wait(ctx context.Context, l *rate.Limiter, n int) error {
	for l != nil && n > 0 {
		part := min(n, l.Burst())
		if err := l.WaitN(ctx, part); err != nil {
			return err
		}
		n -= part
	}
	return nil
}

// done adds a finished file to the manifest.
func (w *writing) done(file File) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.manifest.add(file)
	w.Progress(file.Lasting.Rows+file.Expiring.Rows, file.Lasting.Bytes+file.Expiring.Bytes)
	if time.Since(w.saved) < saveEvery {
		return nil
	}
	err := w.manifest.save(w.dir)
	w.saved = time.Now()
	return err
}
