package backup

import (
	"context"
	stderrors "errors"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// A restore stores no state on this machine. The cluster has it: a gc barrier with the backup's name, which
// is removed at the end of the restore (restore_mark.go). From this barrier a second run knows that the
// cluster's rows come from the same restore. It undoes what was replayed of the log, loads again the parts
// that differ from the backup, and compares the checksum, like a first run.

// RestoreOptions configure a restore.
type RestoreOptions struct {
	// Keyspace is the name of the only keyspace that gets rows. If the backup has several keyspaces, these
	// are the rows of the one with that name. If it is empty, the whole cluster gets the rows of the whole
	// backup.
	Keyspace string
	// Changes are replayed up to the timestamp Until, unless they are nil. The caller has verified them.
	Changes *Changes
	Until   uint64
	// Generations are all those of the backup's cluster, the oldest first, if a schedule has made the backup.
	Generations []*Generation
	// Settings determine what is restored beside the rows.
	Settings SettingsOptions
	// Load writes rows to the cluster. If it cannot write any, Puts is used: stores with another engine
	// ingest no tables. Puts also writes the transactions that a log must see.
	Load, Puts Load
	// Step is called when the next step begins.
	Step func(what string)
	// Progress is called with the number of rows and bytes of each loaded part, one call at a time.
	Progress func(rows, bytes uint64)
}

// Restored is the result of a restore.
type Restored struct {
	// Total describes the rows of the backups, and Changes is the number of changes that were replayed.
	Total   Total
	Changes uint64
	// Keyspace is the name of the only keyspace that got rows, or empty.
	Keyspace string
	// Expired counts the keys that were left out because their TTL has ended, and Leased those that were left
	// out because they had a lease.
	Expired, Leased uint64
	// Deleted are the keyspaces of the backup that were left out, because the log has their deletion.
	Deleted []string
}

// restoring is a restore in progress.
type restoring struct {
	RestoreOptions
	*Cluster
	chain []*Manifest
	// keyspaces are those of the backup, and those that were created before Until. The rows of the IDs in
	// deleted are not loaded.
	keyspaces []api.Keyspace
	deleted   registration.KeyspaceIDs
	// interrupted are the marks that an earlier run of this restore has left.
	interrupted []mark
	// unused is set if the cluster had no kind of data before the restore.
	unused bool
	// ids are the IDs of the cluster's keyspaces by name, and disabled has the names of those that are
	// disabled.
	ids      map[string]uint32
	disabled map[string]bool
	jobs     []*job
	// logged is set if the log of a backup follows the cluster.
	logged bool
	// expires is the unix time from which on the first loaded key may have expired.
	expires int64
	// forStandby is set if the caller holds the fence of a standby. The restore then leaves raw keys out.
	forStandby bool
}

// Restore loads a result of OpenChain into an empty cluster or keyspace.
func Restore(ctx context.Context, c *Cluster, chain []*Manifest, o RestoreOptions) (done Restored, err error) {
	r := &restoring{RestoreOptions: o, Cluster: c, chain: chain, expires: math.MaxInt64}
	if done, err = r.loadAll(ctx); err != nil {
		return done, err
	}
	// A waiting backup service begins as soon as the mark is gone. If the cluster's history began after that
	// backup's timestamp, its log would be refused as too old.
	since, err := r.timestamp(ctx)
	if err != nil {
		return done, adviseAgain(err, "all is loaded")
	}
	if err := r.finish(ctx, r.mark()); err != nil {
		return done, err
	}
	if err := r.restrictKeyspaces(ctx); err != nil {
		return done, err
	}
	return done, r.record(ctx, since)
}

// loadAll is the part of a restore that writes rows. It leaves the restore's mark.
func (r *restoring) loadAll(ctx context.Context) (done Restored, err error) {
	err = inOrder(ctx, r.chooseKeyspace, r.checkCluster, r.checkSettings, r.findLogs, r.endOthers, r.prepare, r.rewind)
	if err != nil {
		return done, err
	}
	done = Restored{Keyspace: r.Keyspace}
	if done.Total, err = r.loadAndCompare(ctx); err != nil {
		return done, err
	}
	done.Expired, done.Deleted = totalOf(r.parts()).Expiring.Rows-done.Total.Expiring.Rows, r.deletedNames()
	if r.held().HasTransactions() {
		done.Changes, err = r.replay(ctx)
	}
	return done, err
}

// inOrder runs steps until one fails.
func inOrder(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// prepare makes the cluster ready for the rows. The mark comes first: a backup service begins as soon as the
// cluster has a kind of data, and would save it without rows.
func (r *restoring) prepare(ctx context.Context) error {
	err := r.during(ctx, r.mark(), func(ctx context.Context) error {
		return inOrder(ctx, r.createKeyspaces, r.settleKind, r.revokeKeys, r.applySettings, r.plan, r.suspendLeases)
	})
	if err != nil && len(r.interrupted) == 0 { // no row is loaded, so there is nothing to continue
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastWords)
		defer cancel()
		_ = r.finish(ctx, r.mark()) // the health reports a mark that remains
	}
	return err
}

// loadAndCompare loads the backups, and returns the total of the cluster's rows if it is theirs.
func (r *restoring) loadAndCompare(ctx context.Context) (total Total, err error) {
	whole, found := r.parts(), []backup.Summary(nil)
	err = r.during(ctx, r.mark(), func(ctx context.Context) (err error) {
		if err := r.load(ctx); err != nil {
			return err
		}
		r.Step("comparing the checksum of all data")
		found, err = r.summaries(ctx, whole)
		return err
	})
	if err != nil {
		return total, err
	}
	complete := len(r.interrupted) == 0 && r.pd.Now().Unix() < r.expires
	for _, s := range found {
		total.Sum.Add(s.Lasting)
		total.Expiring.Add(s.Expiring)
	}
	differs := compare(total, totalOf(whole), complete)
	if differs == nil {
		return total, nil
	}
	// All rows are loaded, and a client has written others. A second run must not replace the client's data.
	if err := r.finish(ctx, r.mark()); err != nil {
		return total, err
	}
	_ = r.restrictKeyspaces(ctx) // the difference matters more
	return total, errors.Annotate(differs, firstDifference(found, whole, complete))
}

// during runs a step of a restore while the cluster has its mark.
func (c *Cluster) during(ctx context.Context, m mark, do func(context.Context) error) error {
	at, err := c.timestamp(ctx)
	if err != nil {
		return err
	}
	return barrier.During(ctx, c.scheduler, m.String(), at, api.RestoreFor, do)
}

// held is the kind of data that the cluster must have.
func (r *restoring) held() registration.Data {
	if r.Keyspace != "" {
		return registration.KeyspaceData
	}
	return r.chain[0].Data
}

// mark returns the mark of the restore while it loads the backups.
func (r *restoring) mark() mark { return mark{backup: r.chain[0].ID, keyspace: r.Keyspace} }

// checkCluster returns an error if the cluster cannot store the data, or has other data.
func (r *restoring) checkCluster(ctx context.Context) error {
	cluster, err := r.pd.Cluster(ctx)
	if err != nil {
		return err
	}
	if err := checkUnfenced(&cluster); err != nil && !r.forStandby {
		return err
	}
	if err := r.checkKind(ctx, cluster.Data); err != nil {
		return err
	}
	r.unused = cluster.Data == ""
	if err := r.findKeyspaces(ctx); err != nil {
		return err
	}
	if r.interrupted, err = r.continued(ctx, r.mark(), r.Until); err != nil {
		return err
	}
	if len(r.interrupted) > 0 {
		r.Step("continuing an interrupted restore")
	} else if err := r.checkEmpty(ctx); err != nil {
		return err
	}
	return r.checkEnabled()
}

// findLogs sets logged. Ingested rows would be a gap in such a log, so that the copy of one keyspace would
// stop the restore of the whole cluster.
func (r *restoring) findLogs(ctx context.Context) error {
	points, err := r.pd.SafePoints(ctx)
	r.logged = slices.ContainsFunc(points.Barriers, func(b api.Barrier) bool {
		return strings.HasPrefix(b.ServiceID, api.BackupLogBarrier) && b.ExpiredAt > r.pd.Now().Unix()
	})
	return err
}

func (r *restoring) endOthers(ctx context.Context) error { return r.endOverlapping(ctx, r.mark()) }

// settleKind determines the kind of data that an unused cluster holds.
func (r *restoring) settleKind(ctx context.Context) error {
	if !r.unused {
		return nil
	}
	return errors.Annotatef(r.claim(ctx, r.held()), "the cluster cannot begin to hold %s data", r.held())
}

// checkKind returns an error if a cluster with this kind of data, or with none yet, cannot store the rows.
func (r *restoring) checkKind(ctx context.Context, data registration.Data) error {
	m := r.chain[0]
	switch {
	case data == "" || data == r.held():
	case data == registration.KeyspaceData:
		return errors.Errorf("the backup has %s data without keyspaces, and the cluster has keyspaces: --keyspace NAME loads it into one",
			m.Data)
	case data == registration.TxnData && r.held() == registration.KeyspaceData:
		return errors.New("the cluster holds transactional data, and has no keyspaces: `shoal ctl data keyspaces` changes that")
	case r.Keyspace != "":
		return errors.Errorf("the cluster holds %s data, and can have no keyspaces: restore into another one, or once it is empty, "+
			"`shoal ctl data forget` lets it change", data)
	default:
		return errors.Errorf("the backup has %s data, and the cluster is for %s data: once it is empty, `shoal ctl data forget` lets it change",
			m.Data, data)
	}
	if r.held() == registration.KeyspaceData {
		return nil // each value can expire, whatever the stores' settings
	}
	ttl, err := r.hasTTL(ctx)
	if err != nil {
		return err
	}
	if m.Total.Expiring.Rows > 0 && !ttl {
		return errors.Errorf("%d keys of the backup expire: the cluster's stores must be made with storage.enable-ttl = true",
			m.Total.Expiring.Rows)
	}
	if ttl && m.Data == registration.TxnData {
		return errors.New("the backup has transactional data, which stores with storage.enable-ttl do not serve")
	}
	return nil
}

var errHolds = errors.New("the cluster is not empty: a backup is restored into an empty one only")

// checkEmpty returns an error if there are rows where the restore will load some.
func (r *restoring) checkEmpty(ctx context.Context) error {
	switch empty, err := r.isEmpty(ctx); {
	case empty || err != nil:
		return err
	case r.Keyspace != "":
		return r.blame(ctx, r.mark(), r.errKeyspaceHolds())
	}
	return r.blame(ctx, r.mark(), errHolds)
}

func (r *restoring) isEmpty(ctx context.Context) (bool, error) {
	if _, exists := r.ids[r.Keyspace]; r.unused || r.Keyspace != "" && !exists {
		return true, nil
	}
	spans := []keyrange.Range{everything}
	if r.Keyspace != "" {
		spans = nil
		for _, s := range r.targets() {
			spans = append(spans, keyspaceArea(s).Range)
		}
	} else if r.held() == registration.KeyspaceData {
		spans = byMode()
	}
	err := r.sum(ctx, spans, func(_ []byte, s backup.Summary) error {
		if s.Lasting.Rows+s.Expiring.Rows > 0 {
			return errHolds
		}
		return nil
	})
	if stderrors.Is(err, errHolds) {
		return false, nil
	}
	return err == nil, err
}

func (r *restoring) errKeyspaceHolds() error {
	return errors.Errorf("keyspace %q is not empty: choose another one, or delete its keys; `shoal ctl kv del --all --keyspace %s "+
		"--txn=false` deletes the raw ones, and with --txn those of transactions", r.Keyspace, r.Keyspace)
}

// sum computes summaries of spans region by region. It calls take with the first key of each part, one call
// at a time. Each span has raw keys only, or none.
func (r *restoring) sum(ctx context.Context, spans []keyrange.Range,
	take func(start []byte, s backup.Summary) error,
) error {
	at := uint64(0)
	if r.held().HasTransactions() {
		var err error
		if at, err = r.timestamp(ctx); err != nil {
			return err
		}
		all := everything
		if r.Keyspace != "" {
			all = transactionsOf(r.ids[r.Keyspace])
		}
		if err := r.settle(ctx, all, at); err != nil {
			return err
		}
	}
	var one sync.Mutex
	return r.each(backup.WithEmptyValues(ctx), spans, math.MaxInt, func(ctx context.Context, to *replica) error {
		to.selects(r.held(), 0, at)
		s, err := backup.SumUp(ctx, to, &to.request)
		if err != nil {
			return err
		}
		one.Lock()
		defer one.Unlock()
		return take(to.request.StartKey, s)
	})
}

// clockSlack is the number of seconds by which the clock of a store may be ahead of the scheduler's. The
// store's clock decides whether a key has expired.
const clockSlack = 60

// unexpired returns the source of the rows whose deadline has not passed, with the TTL that remains until
// then. It records when the first one ends.
func (r *restoring) unexpired(rows *source) func() (Row, error) {
	return func() (Row, error) {
		for {
			row, err := rows.next()
			if err != nil || row.expiry == 0 {
				return row, err
			}
			r.expires = min(r.expires, int64(min(row.expiry, math.MaxInt64))-clockSlack)
			if now := uint64(r.pd.Now().Unix()); row.expiry > now {
				row.TTL = row.expiry - now
				return row, nil
			}
		}
	}
}

// load loads all rows that the cluster does not have yet.
func (r *restoring) load(ctx context.Context) error {
	var full []File // of the first backup; later ones have changes of the same keys
	for _, j := range r.jobs {
		if j.m == r.chain[0] {
			full = append(full, j.files...)
		}
	}
	if err := r.divide(ctx, full); err != nil {
		return err
	}
	loaded := make(map[string]bool)
	if len(r.interrupted) > 0 {
		var err error
		if loaded, err = r.loaded(ctx, full); err != nil {
			return err
		}
	}
	var loading *Manifest
	for _, j := range r.jobs {
		todo := *j
		if j.m == r.chain[0] {
			todo.files = slices.DeleteFunc(slices.Clone(j.files), func(f File) bool { return loaded[f.Name] })
		}
		if loading != j.m {
			loading = j.m
			r.Step("loading " + loading.place.String())
		}
		if err := r.loadJob(ctx, &todo); err != nil {
			return err
		}
	}
	return nil
}

// loadJob loads the rows of a job.
func (r *restoring) loadJob(ctx context.Context, j *job) error {
	preferred := r.Load
	if r.logged && j.to.data == registration.TxnData {
		preferred = r.Puts
	}
	for _, cf := range engine.DataCFs {
		var rows *source
		begun := false
		write := func(load Load) error {
			if rows = newSource(ctx, j.m, j.files, cf); !rows.any() {
				return rows.close()
			}
			err := load(ctx, Part{
				Data: j.to.data, Keyspace: j.to.keyspace, CF: cf, Source: r.unexpired(rows),
				Progress: func(rows, bytes uint64) {
					begun = true
					r.Progress(rows, bytes)
				},
			})
			if closed := rows.close(); closed != nil { // the cause
				err = closed
			}
			return err
		}
		err := write(preferred)
		var damaged *DamagedError
		if err != nil && !begun && ctx.Err() == nil && !stderrors.As(err, &damaged) && !storage.Interrupted(rows.err) {
			err = write(r.Puts)
		}
		switch {
		case stderrors.As(err, &damaged):
			return errors.Annotatef(err, "%s is loaded in part, run the command again when the file is replaced by a good copy", j.m.place)
		case kvclient.ExceedsLimit(err):
			return errors.Annotatef(err, "%s is loaded in part, and its other rows are refused until the stores' limit is higher",
				j.m.place)
		case err != nil:
			return errors.Annotatef(err, "%s is loaded in part, run the command again to continue", j.m.place)
		}
	}
	return nil
}

// adviseAgain adds to the error of a restore what is loaded, and what lets the restore continue.
func adviseAgain(err error, loaded string) error {
	if kvclient.ExceedsLimit(err) {
		return errors.Annotate(err, loaded+": raise the stores' limit, and run the command again")
	}
	return errors.Annotate(err, loaded+": run the command again to continue")
}

// splitsAtOnce is the number of keys at which the scheduler splits regions at a time.
const splitsAtOnce = 32

// divide creates a region for each file, and spreads the regions over the stores, so that all stores work
// from the beginning. If it fails, the restore is only slower.
func (r *restoring) divide(ctx context.Context, files []File) error {
	var boundaries [][]byte
	for _, f := range files {
		if len(f.Start) > 0 && f.Lasting.Rows+f.Expiring.Rows > 0 {
			boundaries = append(boundaries, f.Start)
		}
	}
	if len(boundaries) == 0 {
		return nil
	}
	r.Step("dividing the key space")
	for some := range slices.Chunk(boundaries, splitsAtOnce) {
		ids, err := r.pd.SplitRegions(ctx, some)
		if err == nil && len(ids) > 0 {
			_, err = r.pd.ScatterRegions(ctx, ids, "shoal-restore")
		}
		if err != nil && ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// loaded returns the names of the files for whose key ranges the cluster has the same contents.
func (r *restoring) loaded(ctx context.Context, all []File) (map[string]bool, error) {
	r.Step("looking for what is loaded already")
	all = slices.SortedFunc(slices.Values(all), byStart)
	there, err := r.summaries(ctx, all)
	same := make(map[string]bool)
	for i, f := range all {
		same[f.Name] = there[i].Lasting == f.Lasting && there[i].Expiring == f.Expiring
	}
	return same, err
}
