package backup

import (
	"bytes"
	"cmp"
	"context"
	stderrors "errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/cdcpb"

	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/watch"
)

// The times of a log.
const (
	// A chunk is written this long after the one before, if there are changes. Each request to an object store
	// costs money.
	remoteChunkEvery, localChunkEvery = 10 * time.Second, time.Second
	// idleChunkEvery is how often the end of the log advances without changes.
	idleChunkEvery = time.Minute
	// tendEvery is how often the log looks at the cluster's settings and stores, and tendTimeout
	// limits that.
	tendEvery, tendTimeout = 30 * time.Second, 4 * time.Second
)

// logMemory returns how much each of several logs may remember of unresolved changes, in a process that may
// use this much memory, or 0 if that is unknown. The logs share a half, and a full backup needs the other. A
// log gets as much as possible: beyond its limit, a feed that begins again during a long transaction ends it.
func logMemory(process config.Size, logs int) int {
	const most = 4 * config.GiB
	return int(min(most, cmp.Or(process, most)/2/config.Size(logs)))
}

// quoted matches a string in quotes. The warnings of a watcher show users' keys in this form.
var quoted = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

func withoutKeys(warning string) string { return quoted.ReplaceAllString(warning, "…") }

// LogOptions configure a run of a log.
type LogOptions struct {
	// Hold is how long the cluster keeps old versions after the run has ended. Until then the log can continue.
	Hold time.Duration
	// Plaintext is that of Options.
	Plaintext bool
	// Warn receives texts for the user.
	Warn func(text string)
	// State is called when the log has begun, after each chunk, and at least twice a minute.
	State func(LogState)

	// others is the number of other logs that the process may keep.
	others int
}

// LogState describes what is durable.
type LogState struct {
	// End is the timestamp up to which the log has all changes, and Gap its earliest gap, or nil.
	End uint64
	Gap *watch.Gap
	// Rows and Bytes are those of this run.
	Rows, Bytes int64
}

// following is a run of a log.
type following struct {
	LogOptions
	*Cluster
	log     *Changes
	watcher *watch.Watcher
	state   LogState
	// next is the name that the next chunk would have now, and rows is its content.
	next    chunkName
	rows    []*cdcpb.Event_Row
	size    int
	pending LogState
	// wanted is the timestamp that the log must reach before it is idle: the last commit, or the start of the
	// run.
	wanted uint64
	// written and tended are when the last chunk was begun, and when tend last ran.
	written, tended time.Time
	// header has the keyspaces as they were last read.
	header   chunkHeader
	settings *Settings
}

// LogBarrier returns the name of the barrier that keeps old versions for the log of a backup.
func (m *Manifest) LogBarrier() string { return api.BackupLogBarrier + m.ID }

// VerifyLog reads a whole log, so that Follow begins before a damaged chunk and fetches its changes again.
// That may take long in an object store, so the log's barrier holds gc back meanwhile.
func VerifyLog(ctx context.Context, c *Cluster, log *Changes, hold time.Duration) error {
	if err := c.check(ctx, log.m); err != nil {
		return err
	}
	err := barrier.During(ctx, c.scheduler, log.m.LogBarrier(), log.End, hold, func(ctx context.Context) error {
		return log.Verify(ctx, Latest)
	})
	if stderrors.Is(err, barrier.ErrGone) {
		return &watch.TooOldError{From: log.End}
	}
	return err
}

// Follow writes the changes after the end of a log until ctx ends. Then it writes what it has received, and
// returns no error. A *watch.TooOldError means that the log can never continue.
func Follow(ctx context.Context, c *Cluster, log *Changes, o LogOptions) (LogState, error) {
	f := &following{LogOptions: o, Cluster: c, log: log, written: time.Now()}
	if f.header.Backup = log.m.ID; log.m.prefixed() {
		f.header.Keyspaces = log.m.Keyspaces
	}
	f.next = chunkName{from: log.End, run: randomName(), number: 1, resolved: log.End}
	f.state = LogState{End: log.End, Gap: log.Gap(Latest, Selection{})}
	f.pending = f.state
	if err := f.open(ctx); err != nil {
		return f.state, err
	}
	defer func() { _ = f.watcher.Close() }() // it returns no error
	f.State(f.state)

	// A write must outlast ctx: a chunk that is cancelled may be there or not, so the run could write no other.
	writing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(lastWords, cancel) })()
	err := f.follow(ctx, writing)
	if ctx.Err() != nil && stderrors.Is(err, context.Canceled) {
		f.Warn("the last chunk was not written in time; the next run fetches its changes again")
		err = nil
	}
	return f.state, err
}

// open checks the cluster, and begins to watch it.
func (f *following) open(ctx context.Context) (err error) {
	m := f.log.m
	if err := f.check(ctx, m); err != nil {
		return err
	}
	if err := f.checkPlaintext(ctx, m.place, f.Plaintext); err != nil {
		return err
	}
	if last := f.log.files.last; last.path != "" && len(f.log.runs) == 0 && !m.place.Remote() {
		// This run continues behind a record whose sync may have failed.
		if err := files.Rewrite(last.path, last.at); err != nil {
			return err
		}
	}
	if f.settings, err = NewestSettings(ctx, m); err != nil {
		f.Warn(err.Error()) // tend writes a new copy
	}
	if f.wanted, err = f.timestamp(ctx); err != nil {
		return err
	}
	o := watch.Options{
		Keyspace: m.Keyspace, Txn: true, From: f.log.End, Hold: f.Hold, ManualAck: true, Reserved: true,
		Warn: func(text string) { f.Warn(withoutKeys(text)) }, Memory: logMemory(config.MachineShare(), 1+f.others),
		ID: strings.TrimPrefix(m.LogBarrier(), "watch-"), AllKeyspaces: true,
	}
	files := f.conn.Options().Files
	o.ClusterID, o.TLS.CA, o.TLS.Cert, o.TLS.Key = f.id, files.CA, files.Cert, files.Key
	opening, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	f.watcher, err = watch.Open(opening, f.conn.Addresses(), o)
	return err
}

// follow receives changes until ctx ends or the watcher fails.
func (f *following) follow(ctx, writing context.Context) error {
	for {
		if time.Since(f.tended) >= tendEvery {
			if err := f.tend(ctx); err != nil {
				return err
			}
		}
		wake := f.tended.Add(tendEvery)
		if due, ok := f.due(); ok && due.Before(wake) {
			wake = due
		}
		waiting, cancel := context.WithDeadline(ctx, wake)
		b, ended := f.watcher.Next(waiting)
		timedOut := ended != nil && stderrors.Is(ended, waiting.Err())
		cancel()
		if err := f.add(writing, &b); err != nil {
			return err
		}
		if timedOut {
			ended = nil
		}
		last := ended != nil || ctx.Err() != nil
		if due, ok := f.due(); ok && (last || !time.Now().Before(due)) {
			if err := f.flush(writing); err != nil {
				return err
			}
		}
		if last {
			return ended
		}
	}
}

// due returns when the next chunk is to be written, and false while there is nothing to write.
func (f *following) due() (time.Time, bool) {
	every := localChunkEvery
	switch {
	case len(f.rows) == 0 && f.state.End >= f.wanted:
		every = idleChunkEvery
	case f.log.place.Remote():
		every = remoteChunkEvery
	}
	return f.written.Add(every), len(f.rows) > 0 || f.next.resolved > f.state.End
}

// add adds a batch to the next chunk. A large batch fills several, and only the last one has its timestamp.
func (f *following) add(ctx context.Context, b *watch.Batch) error {
	for i := range b.Gaps {
		f.addGap(&b.Gaps[i])
	}
	for _, change := range b.Changes {
		if f.size >= chunkSize {
			if err := f.flush(ctx); err != nil {
				return err
			}
		}
		row := &cdcpb.Event_Row{
			Type: cdcpb.Event_COMMITTED, OpType: cdcpb.Event_Row_PUT, StartTs: change.StartTS, CommitTs: change.CommitTS,
			Key: change.Key, Value: change.Value,
		}
		if bytes.HasSuffix(change.Key, []byte(fenceKey)) {
			f.saveFencedSettings(ctx)
		}
		if change.Deleted {
			row.OpType = cdcpb.Event_Row_DELETE
		}
		size := len(row.Key) + len(row.Value)
		f.rows, f.size, f.wanted = append(f.rows, row), f.size+size+rowOverhead, max(f.wanted, row.CommitTs)
		f.pending.Rows, f.pending.Bytes = f.pending.Rows+1, f.pending.Bytes+int64(size)
	}
	f.next.resolved = max(f.next.resolved, b.Resolved)
	return nil
}

func (f *following) addGap(g *watch.Gap) {
	f.rows, f.size, f.next.hasGaps = append(f.rows, gapRow(g)), f.size+len(g.Start)+len(g.End)+rowOverhead, true
	f.log.gaps = append(f.log.gaps, *g)
}

// flush writes the next chunk. Only then may gc delete the versions up to its timestamp.
func (f *following) flush(ctx context.Context) error {
	f.written = time.Now()
	if f.log.m.prefixed() {
		if err := f.learnKeyspaces(ctx); err != nil {
			return err
		}
	}
	f.header.Name = f.next.String()
	data, err := encodeChunk(&f.header, f.rows)
	if err != nil {
		return err
	}
	if err := f.log.place.Put(ctx, f.header.Name, data); err != nil {
		return err
	}
	f.watcher.Ack(f.next.resolved)
	if f.pending.End = f.next.resolved; f.next.hasGaps {
		f.pending.Gap = f.log.Gap(Latest, Selection{})
		reported := slices.ContainsFunc(appendGaps(nil, f.rows), func(g watch.Gap) bool { return !isDoubt(&g) })
		if reported && f.pending.Gap == nil {
			f.Warn("that gap is the deletion of a keyspace, which a restore repeats: no action is needed")
		}
	}
	f.state, f.rows, f.size = f.pending, nil, 0
	f.next.number, f.next.hasGaps = f.next.number+1, false
	f.State(f.state)
	return nil
}

// learnKeyspaces reads the keyspaces for the next chunk. The chunk waits for them only if a row belongs to a
// new one, whose name a restore needs: the last commits must be saved also when the schedulers are lost.
func (f *following) learnKeyspaces(ctx context.Context) error {
	isNew := func(row *cdcpb.Event_Row) bool {
		id, prefixed := keyspace.IDOf(row.Key)
		_, known := slices.BinarySearchFunc(f.header.Keyspaces, id,
			func(k api.Keyspace, id uint32) int { return int(k.ID) - int(id) })
		return prefixed && row.Type == cdcpb.Event_COMMITTED && !known
	}
	for began := time.Now(); ; {
		if err := f.readKeyspaces(ctx); err == nil || !slices.ContainsFunc(f.rows, isNew) {
			return nil // the next chunk records what has changed
		} else if time.Since(began) > retryTimeout || !wait.Sleep(ctx, time.Second) {
			return errors.Annotate(err, "the keyspaces cannot be read")
		}
	}
}

// readKeyspaces fills the header, and marks the next chunk if it is the first one with a deletion.
func (f *following) readKeyspaces(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, tendTimeout)
	defer cancel()
	all, err := f.allKeyspaces(ctx)
	if err != nil {
		return err
	}
	cluster, err := f.pd.Cluster(ctx) // after the list, which a deleted keyspace leaves last
	if err != nil {
		return err
	}
	now, err := f.timestamp(ctx)
	if err != nil {
		return err
	}
	f.header.Keyspaces, f.header.Deleted, f.header.Listed = all, cluster.Deleted(), now
	known := len(f.log.deleted)
	f.log.deleted.learn(&f.header)
	if len(f.log.deleted) > known {
		f.next.hasGaps, f.wanted = true, max(f.wanted, now)
	}
	return nil
}

// tend records what the feed does not show. What fails is tried again the next time.
func (f *following) tend(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, tendTimeout)
	defer cancel()
	f.tended = time.Now()
	f.State(f.state)
	// An administrator may turn encryption on while the log runs.
	if err := f.checkPlaintext(ctx, f.log.m.place, f.Plaintext); stderrors.As(err, new(misuseError)) {
		return err
	}
	if err := f.check(ctx, f.log.m); stderrors.As(err, new(otherDataError)) {
		return err
	}
	_ = f.keepSettings(ctx)
	return nil
}

// keepSettings saves the cluster's settings if they have changed.
func (f *following) keepSettings(ctx context.Context) error {
	now, err := f.readSettings(ctx)
	if err == nil {
		f.settings, err = now.replace(ctx, f.log.m.place, f.settings)
	}
	return err
}

// saveFencedSettings precedes the chunk with a fence. A standby is promoted as soon as it has that chunk, and
// a certificate that was revoked just before would work there. The chunk does not wait without a limit: its
// commits must be saved also when the schedulers are lost.
func (f *following) saveFencedSettings(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	for err := f.keepSettings(ctx); err != nil; err = f.keepSettings(ctx) {
		if !wait.Sleep(ctx, time.Second) {
			f.Warn("the settings at the fence cannot be saved, so check the standby's grants: " + err.Error())
			return
		}
	}
}
