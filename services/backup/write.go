package backup

import (
	"context"
	stderrors "errors"
	"io/fs"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"google.golang.org/grpc/codes"

	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// Options configure a backup.
type Options struct {
	// Since is the place of an earlier backup, or nil. If it is set, only later changes are written.
	Since *storage.Place
	// Keyspace is the name of the only keyspace to back up. If it is empty, the backup has all data.
	Keyspace string
	// Rate limits how many bytes a store sends in a second; 0 means no limit.
	Rate int
	// Keep is how long old versions are kept after the backup, so that the next one can contain only changes.
	Keep time.Duration
	// Begin is called with the expected size of all keys and values, which is an estimate. Then Progress is
	// called with the rows and bytes of each finished part, one call at a time.
	Begin    func(bytes uint64)
	Progress func(rows, bytes uint64)
	// Warn receives texts for the user. It may be nil.
	Warn func(text string)
	// Plaintext allows a backup without a key of a cluster that encrypts its data.
	Plaintext bool
	// Host replaces the name of this machine, unless it is empty.
	Host string

	// generation is the timestamp of a scheduled backup.
	generation uint64
}

// writing is a run of a backup.
type writing struct {
	Options
	*Cluster
	place *storage.Place
	run   *run
	base  *Manifest // of Options.Since; nil for a full backup
	// replaces is set if the place has the unfinished manifest of an earlier release.
	replaces bool
	limits   sync.Map // a *rate.Limiter for each store

	mu       sync.Mutex // guards the fields below
	manifest *Manifest
	numbered int // files that were begun
}

// continueFor is how long an interrupted backup of transactions can be continued: old versions are kept until
// then.
const continueFor = api.BackupFor

// Write makes a backup in a place, or continues one that was interrupted there. It waits while another run
// works on it.
func Write(ctx context.Context, c *Cluster, place *storage.Place, o Options) (*Manifest, error) {
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	if err := c.checkPlaintext(ctx, place, o.Plaintext); err != nil {
		return nil, err
	}
	for {
		w := &writing{Options: o, Cluster: c, place: place, run: newRun(place, runPrefix, o.Host)}
		err := w.write(ctx)
		if stderrors.As(err, new(*rival)) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if warning := w.manifest.Partial(); warning != "" {
			o.Warn(warning)
		}
		return w.manifest, w.keep(ctx)
	}
}

// checkPlaintext returns a misuseError if a place without a key would expose rows that stores encrypt, unless
// that is allowed.
func (c *Cluster) checkPlaintext(ctx context.Context, place *storage.Place, allowed bool) error {
	if allowed || place.Encrypts() {
		return nil
	}
	stores, err := c.pd.Stores(ctx)
	if slices.ContainsFunc(stores, func(s api.Store) bool { return s.Status.Encryption.On() }) {
		return misuseError{errors.New("the stores encrypt their data, and this backup would be plaintext: encrypt it " +
			"with --crypter.key-file, whose key `shoal ctl backup --new-key FILE` creates, at a URL without plaintext " +
			"backups, or allow that with --plaintext")}
	}
	return err
}

func (w *writing) write(ctx context.Context) error {
	data, err := w.checkOptions(ctx)
	if err != nil {
		return err
	}
	if _, err := w.restoresInto(ctx, w.Keyspace); err != nil {
		return err
	}
	listing, err := w.place.List(ctx)
	if err != nil {
		return err
	}
	if _, err := w.unfinished(ctx, listing); err != nil { // before anything is written there
		return err
	}
	defer w.run.end(ctx)
	announce := true
	seen, err := w.run.begin(ctx, func(other *rival) error {
		if announce {
			w.Warn(other.Error() + " in " + w.place.String() + ": waiting until it has ended, or is silent for " + runLasts.String())
		}
		announce = false
		return nil
	})
	if err == nil {
		err = w.begin(ctx, seen.listing, data)
	}
	if err == nil {
		err = w.noteRestores(ctx)
	}
	if err != nil {
		return err
	}
	w.noteProgress()
	if err = w.run.save(ctx); err == nil { // before the first file, so that all runs make the same backup
		err = w.run.during(ctx, w.noteProgress, w.withVersions)
	}
	if w.run.record.Progress = nil; err != nil {
		w.noteProgress()
	}
	switch {
	case stderrors.Is(err, barrier.ErrGone):
		return w.gone()
	case stderrors.As(err, new(hopelessError)):
		return err
	case statusOf(err).Code() == codes.FailedPrecondition && w.manifest.Data == registration.KeyspaceData:
		if name, _ := w.deletedKeyspace(ctx, w.manifest); name != "" { // else the next run looks again
			return hopelessError{errors.Errorf("keyspace %q was deleted during the backup in %s, which cannot be finished: "+
				"delete it, and start a new backup", name, w.place)}
		}
	}
	return errors.Annotatef(err, "the backup in %s is not finished, run the command again to continue", w.place)
}

// hopelessError means that a backup cannot be finished.
type hopelessError struct{ error }

// noteProgress copies the manifest to the run's record.
func (w *writing) noteProgress() {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := *w.manifest
	m.Files, m.Ended = slices.Clone(m.Files), time.Time{}
	w.run.record.Progress = &m
}

// withVersions writes the backup while gc keeps the versions that it needs.
func (w *writing) withVersions(ctx context.Context) error {
	m := w.manifest
	if !m.Data.HasTransactions() {
		return w.writeAll(ctx)
	}
	oldest := m.Timestamp
	if w.base != nil {
		oldest = m.Since
	}
	return barrier.During(ctx, w.scheduler, barrierOf(m.ID), oldest, continueFor,
		func(ctx context.Context) error {
			if err := w.settle(ctx, m.transactions(), m.Timestamp); err != nil {
				return err
			}
			return w.writeAll(ctx)
		})
}

// keep moves the barrier of a complete backup.
func (w *writing) keep(ctx context.Context) error {
	m := w.manifest
	if !m.Data.HasTransactions() {
		return nil
	}
	err := barrier.Set(ctx, w.scheduler, barrierOf(m.ID), m.Timestamp, w.Keep) // 0 removes it
	if w.Keep == 0 {
		return nil // the barrier expires by itself
	}
	return errors.Annotatef(err, "the backup in %s is complete, but a later one with --since may not be possible", w.place)
}

// barrierOf returns the name of the barrier that keeps old versions for a backup.
func barrierOf(id string) string { return api.BackupBarrier + id }

// gone returns the error for missing versions, with advice.
func (w *writing) gone() error {
	if w.base != nil {
		return errors.Errorf("the changes since the backup in %s are no longer known, because gc has deleted old versions: "+
			"make a full backup, and give it --keep with the time until the next one", w.Since)
	}
	return hopelessError{errors.Errorf("the backup in %s was interrupted for too long: old versions were collected as garbage. "+
		"Delete it, and start a new backup", w.place)}
}

// checkOptions opens the base, and returns the cluster's kind of data if the options fit it.
func (w *writing) checkOptions(ctx context.Context) (data registration.Data, err error) {
	if w.Since != nil {
		if w.base, err = Open(ctx, w.Since); err != nil {
			return "", err
		}
	}
	cluster, err := w.pd.Cluster(ctx)
	switch {
	case err != nil:
	case cluster.Data == "":
		err = errors.New("the cluster has never been written to: there is nothing to back up")
	case cluster.Data != registration.KeyspaceData && w.Keyspace != "":
		err = errors.Errorf("the cluster holds %s data, and has no keyspaces: leave --keyspace out", cluster.Data)
	case w.base == nil:
	case cluster.Data == registration.KeyspaceData:
		err = errors.New("keyspaces have raw keys, and these have no versions that would show changes: back them up without --since")
	case cluster.Data != registration.TxnData:
		err = errors.New("raw keys have no versions that would show changes: back them up without --since")
	case w.base.Scheduled:
		err = errors.Errorf("the backup in %s is a generation of --every, which retention deletes: it cannot be the base of --since", w.Since)
	case !w.base.EmptyValues && slices.ContainsFunc(w.base.Files, func(f File) bool { return f.Empty > 0 }):
		err = errors.Errorf("the backup in %s has only some of the keys with an empty value, because a store of an earlier release "+
			"took part: make a full backup", w.Since)
	default:
		err = w.check(ctx, w.base)
	}
	return cluster.Data, err
}

// lockName is the file that a command of an earlier release locks, and leaves when it is killed.
const lockName = "backup.lock"

// unfinished returns the manifest of the backup that was begun in a place, or nil if the place is empty.
func (w *writing) unfinished(ctx context.Context, listing []storage.Object) (*Manifest, error) {
	saved, err := read(ctx, w.place, listing)
	if err != nil {
		return nil, err
	}
	if w.replaces = saved != nil; saved != nil && saved.Complete() {
		return nil, errors.Errorf("%s has a complete backup already: choose another directory", w.place)
	}
	m, err := newestProgress(ctx, w.place, listing)
	if m != nil || err != nil {
		return m, err
	}
	for _, o := range listing {
		if saved == nil && o.Name != lockName && !slices.ContainsFunc(listing, isRun) {
			return nil, errors.Errorf("%s has other files in it, such as %s: a backup needs a directory of its own", w.place, o.Name)
		}
	}
	return saved, nil
}

// begin adopts the files of an earlier run, or creates a new manifest.
func (w *writing) begin(ctx context.Context, listing []storage.Object, data registration.Data) error {
	m, err := w.unfinished(ctx, listing)
	if err != nil {
		return err
	}
	if m == nil {
		return w.create(ctx, data)
	}
	base := ""
	if w.base != nil {
		base = w.base.ID
	}
	switch {
	case m.Cluster != w.id || m.Data != data:
		err = errors.Errorf("%s has the beginning of a backup of another cluster: choose another directory", w.place)
	case m.Keyspace != w.Keyspace:
		err = errors.Errorf("the backup in %s was begun with another --keyspace: give the same one, or choose another directory", w.place)
	case m.Base != base:
		err = errors.Errorf("the backup in %s was begun with another --since: give the same one, or choose another directory", w.place)
	}
	if err != nil {
		return hopelessError{err}
	}
	m.place, m.listing, w.manifest = w.place, listing, m
	m.Files = slices.DeleteFunc(m.Files, func(f File) bool { return m.checkListed(&f) != nil })
	w.numbered = len(m.Files)
	return nil
}

// create starts a new backup.
func (w *writing) create(ctx context.Context, data registration.Data) (err error) {
	m := &Manifest{
		Format: format, ID: randomName(), Cluster: w.id, Data: data, Began: time.Now().UTC(), Keyspace: w.Keyspace,
		EmptyValues: data.HasTransactions(), Scheduled: w.generation > 0, place: w.place,
	}
	// The timestamp comes first: a keyspace that is created in between has no rows at that time.
	if data.HasTransactions() {
		if m.Timestamp = w.generation; m.Timestamp == 0 {
			m.Timestamp, err = w.timestamp(ctx)
		}
	}
	switch {
	case err != nil:
	case data == registration.KeyspaceData:
		m.Keyspaces, err = w.keyspaces(ctx, w.Keyspace)
	default: // a value of a keyspace shows by itself whether it expires
		m.TTL, err = w.hasTTL(ctx)
	}
	if w.base != nil {
		m.Since, m.Base, m.EmptyValues = w.base.Timestamp, w.base.ID, w.base.EmptyValues
	}
	w.manifest = m
	return err
}

// allKeyspaces returns the keyspaces without the fields that describe this cluster at this moment.
func (c *Cluster) allKeyspaces(ctx context.Context) ([]api.Keyspace, error) {
	all, err := c.pd.Keyspaces(ctx)
	for i := range all {
		all[i].Usage, all[i].Full, all[i].Fragmented, all[i].WaitsFor = api.KeyspaceUsage{}, false, false, ""
	}
	return all, err
}

// keyspaces returns the keyspace with a name, or all if it is empty.
func (c *Cluster) keyspaces(ctx context.Context, only string) ([]api.Keyspace, error) {
	all, err := c.allKeyspaces(ctx)
	all = slices.DeleteFunc(all, func(k api.Keyspace) bool {
		return k.Creating || k.State == api.KeyspaceArchived || only != "" && k.Name != only
	})
	if err == nil && len(all) == 0 {
		return nil, errors.Errorf("keyspace %q does not exist: `shoal ctl keyspace list` shows all", only)
	}
	return all, err
}

// remoteFiles limits the files that are written to an object store at a time. Each needs a buffer of 16 MiB.
const remoteFiles = 8

// writeAll writes the missing files, the settings, and last the manifest.
func (w *writing) writeAll(ctx context.Context) error {
	m, missing := w.manifest, w.manifest.missing()
	size, err := w.sizeOf(ctx, missing)
	if err != nil {
		return err
	}
	w.Begin(size)
	reading, limit := ctx, math.MaxInt
	if m.EmptyValues {
		reading = backup.WithEmptyValues(ctx)
	}
	if w.place.Remote() {
		limit = remoteFiles
	}
	if err := w.each(reading, missing, limit, w.part); err != nil {
		return err
	}
	var total Total
	if w.base != nil {
		total = w.base.Total
	}
	total = m.sum(total)
	if err := w.checkIngested(reading, total); err != nil {
		return err
	}
	outdated, err := w.findOutdated(ctx)
	if err != nil {
		return err
	}
	if err := w.noteRestores(ctx); err != nil { // raw keys are read as of now
		return err
	}
	if err := w.saveSettings(ctx, w.place); err != nil {
		return errors.Annotate(err, "the cluster's settings cannot be saved")
	}
	return w.complete(ctx, total, outdated)
}

// checkIngested compares the total of a backup of changes with the cluster, if rows may have been ingested.
// All rows of a bulk load have the timestamp of its beginning. If the base was made during the load, it lacks
// the later rows, and these do not look like changes either.
func (w *writing) checkIngested(ctx context.Context, total Total) error {
	m := w.manifest
	if !slices.ContainsFunc(m.Files, func(f File) bool { return f.Ingested }) {
		return nil
	}
	var mu sync.Mutex
	var found backup.Sum
	err := w.each(ctx, []keyrange.Range{everything}, math.MaxInt, func(ctx context.Context, at *replica) error {
		at.selects(m.Data, 0, m.Timestamp)
		s, err := backup.SumUp(ctx, at, &at.request)
		mu.Lock()
		defer mu.Unlock()
		found.Add(s.Lasting)
		return err
	})
	if err == nil && found != total.Sum {
		return hopelessError{errors.Errorf("the cluster has %s, and the backups would restore %s: a bulk load ran while this backup "+
			"or the one in %s was made. Make a full backup", found, total.Sum, w.Since)}
	}
	return err
}

// complete writes the manifest. One that is there already may be this run's own, whose answer was lost, or
// that of a run which has made the same backup.
func (w *writing) complete(ctx context.Context, total Total, outdated map[string][]string) error {
	m := *w.manifest
	m.Total, m.Outdated, m.Ended = total, outdated, time.Now().UTC()
	m.EmptyValues = m.EmptyValues && !slices.ContainsFunc(m.Files, func(f File) bool {
		return f.rows.data == registration.TxnData && !f.EmptyValues
	})
	text, err := seal(&m)
	if err != nil {
		return err
	}
	listing, err := w.place.List(ctx) // the server may ignore the condition of Create
	if err != nil {
		return err
	}
	there, err := read(ctx, w.place, listing)
	switch {
	case err != nil || there != nil && there.Complete():
	case w.replaces:
		err = w.place.Put(ctx, ManifestName, text)
	default:
		err = w.place.Create(ctx, ManifestName, text)
	}
	if err == nil || stderrors.Is(err, fs.ErrExist) {
		there, err = Open(ctx, w.place)
	}
	if err != nil {
		return err
	}
	if there.ID != m.ID {
		return hopelessError{errors.Errorf("another command has completed another backup in %s meanwhile", w.place)}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.manifest = there
	return nil
}
