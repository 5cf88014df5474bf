package backup

import (
	"context"
	"maps"
	"slices"

	"github.com/pingcap/errors"
	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A log is replayed in rounds. A round has the last change of each key among some thousand changes. So its
// transactions share no key and run in parallel, and each has neighbouring keys. The next round is collected
// meanwhile, and begins when this one has ended, which keeps the changes of a key in order.

// maxClients is the number of keyspaces whose clients stay open between rounds.
const maxClients = 16

// committer writes a batch.
type committer func(context.Context, *kvclient.Client, *batch) error

// rounds writes rows by ordinary transactions.
type rounds struct {
	cluster  *Cluster
	commit   committer
	progress func(rows, bytes uint64)
	clients  map[string]*kvclient.Client
	// next has the rows of the next round by keyspace and key. A nil value deletes the key.
	next        map[string]map[string][]byte
	rows, bytes uint64
	// running is the present round, and done reports its progress.
	running *errgroup.Group
	done    func()
	// written counts all rows, also those that a later one of their round has replaced.
	written uint64
}

// inRounds calls produce with a function that writes a row to a keyspace. It returns the number of rows when
// all are committed.
func (c *Cluster) inRounds(ctx context.Context, commit committer, progress func(rows, bytes uint64),
	produce func(write func(keyspace string, r Row) error) error,
) (uint64, error) {
	w := &rounds{
		cluster: c, commit: commit, progress: progress, clients: make(map[string]*kvclient.Client),
		next: make(map[string]map[string][]byte), running: new(errgroup.Group), done: func() {},
	}
	defer w.closeClients(ctx)
	ctx, cancel := context.WithCancel(ctx)
	err := produce(func(keyspace string, r Row) error { return w.add(ctx, keyspace, r) })
	if err == nil {
		err = w.start(ctx)
	}
	if err == nil {
		err = w.wait()
	}
	cancel()
	_ = w.running.Wait() // err is the cause
	return w.written, err
}

func (w *rounds) add(ctx context.Context, keyspace string, r Row) error {
	if w.next[keyspace] == nil {
		if len(w.next) == maxClients {
			if err := w.start(ctx); err != nil {
				return err
			}
		}
		w.next[keyspace] = make(map[string][]byte)
	}
	var value []byte
	if !r.Delete {
		value = append([]byte{}, r.Value...)
	}
	w.next[keyspace][string(r.Key)] = value
	w.rows, w.bytes = w.rows+1, w.bytes+uint64(len(r.Key)+len(value))
	if w.rows >= batches*batchRows || w.bytes >= batches*batchBytes {
		return w.start(ctx)
	}
	return nil
}

// wait returns when the present round has ended.
func (w *rounds) wait() error {
	if err := w.running.Wait(); err != nil {
		return err
	}
	w.done()
	w.done = func() {}
	return nil
}

// start begins the next round, after the present one.
func (w *rounds) start(ctx context.Context) (err error) {
	if err := w.wait(); err != nil {
		return err
	}
	if len(w.clients) > maxClients {
		w.closeClients(ctx)
	}
	rows, bytes := w.rows, w.bytes
	w.done = func() {
		w.written += rows
		w.progress(rows, bytes)
	}
	var round context.Context
	w.running, round = errgroup.WithContext(ctx)
	for keyspace, values := range w.next {
		client := w.clients[keyspace]
		if client == nil {
			if client, err = w.cluster.openKeys(ctx, keyspace); err != nil {
				return err
			}
			w.clients[keyspace] = client
		}
		for keys := slices.Sorted(maps.Keys(values)); len(keys) > 0; {
			b := new(batch)
			for ; len(keys) > 0 && len(b.keys) < batchRows && b.bytes < batchBytes; keys = keys[1:] {
				value := values[keys[0]]
				b.keys, b.values = append(b.keys, []byte(keys[0])), append(b.values, value)
				b.bytes += len(keys[0]) + len(value)
			}
			w.running.Go(func() error {
				return b.inHalves(func(part *batch) error { return w.commit(round, client, part) })
			})
		}
	}
	w.next, w.rows, w.bytes = make(map[string]map[string][]byte), 0, 0
	return nil
}

func (w *rounds) closeClients(ctx context.Context) {
	for _, client := range w.clients {
		client.Close(ctx)
	}
	clear(w.clients)
}

// bySpace calls take for the changes up to a timestamp, with the name of their keyspace in the backup and the
// keys that its clients use.
func (c *Changes) bySpace(ctx context.Context, until uint64, take func(keyspace string, r Row) error) error {
	names := make(map[uint32]string)
	all, deleted := c.keyspacesAt(until)
	for _, k := range all {
		names[k.ID] = k.Name
	}
	return c.each(ctx, until, func(r Row) error {
		id, prefixed := keyspace.IDOf(r.Key)
		if !c.m.prefixed() || !prefixed {
			return take(c.m.Keyspace, r)
		}
		if deleted.Has(id) {
			return nil
		}
		if names[id] == "" {
			return errors.Errorf("the log has the key %X, and no keyspace with its ID %d", r.Key, id)
		}
		r.Key = keyspace.TrimPrefix(r.Key)
		return take(names[id], r)
	})
}

// replay writes the changes up to Until, if any, to the cluster, which has the rows of the backups. It
// returns their number.
func (r *restoring) replay(ctx context.Context) (changes uint64, err error) {
	replaying := r.mark()
	replaying.until = r.Until
	err = r.during(ctx, replaying, func(ctx context.Context) error {
		// No run renews the earlier marks, so they would look like those of an interrupted restore.
		if err := r.endMarks(ctx, func(m mark) bool { return m.same(replaying) && m.until != r.Until }); err != nil {
			return err
		}
		if r.Changes != nil {
			r.Step("loading the changes up to " + form.TimeOf(r.Until))
			if changes, err = r.writeChanges(ctx, commitAgain, r.Progress); err != nil {
				return err
			}
		}
		return r.deleteOutdated(ctx)
	})
	return changes, adviseAgain(err, "the backup is loaded, and its changes in part")
}

// writeChanges passes the selected changes up to Until to commit.
func (r *restoring) writeChanges(ctx context.Context, commit committer, progress func(rows, bytes uint64),
) (uint64, error) {
	return r.inRounds(ctx, commit, progress, func(write func(string, Row) error) error {
		return r.Changes.bySpace(ctx, r.Until, func(keyspace string, row Row) error {
			if from := (space{keyspace: keyspace}); r.selects(from) {
				return write(r.target(from).keyspace, row)
			}
			return nil
		})
	})
}

// rewind undoes an interrupted replay: each key of the log gets the value that it had before, which the mark
// has kept from gc. To replay again at once would be faster. But a log has no checksum of the state, so rows
// that a client has deleted since the first run would be missing unnoticed.
func (r *restoring) rewind(ctx context.Context) error {
	found := slices.IndexFunc(r.interrupted, mark.replays)
	if found < 0 {
		return nil
	}
	r.Step("undoing the changes of the interrupted run")
	m := r.interrupted[found]
	err := barrier.During(ctx, r.scheduler, m.String(), m.at, api.RestoreFor, func(ctx context.Context) error {
		_, err := r.writeChanges(ctx, asOf(m.at), func(uint64, uint64) {})
		return err
	})
	return adviseAgain(err, "the restore is not finished")
}

// readAtOnce is the number of old values that asOf requests at a time. They may be far larger than the
// changes.
const readAtOnce = 32

// asOf returns a committer that gives the keys of a batch the values that they had at a timestamp.
func asOf(ts uint64) committer {
	return func(ctx context.Context, client *kvclient.Client, b *batch) error {
		old := new(batch)
		for keys := range slices.Chunk(b.keys, readAtOnce) {
			if old.bytes >= batchBytes {
				if err := commitAgain(ctx, client, old); err != nil {
					return err
				}
				old = new(batch)
			}
			rows := make([]keyclient.Row, len(keys))
			for i, key := range keys {
				rows[i].Key = key
			}
			reading, cancel := context.WithTimeout(ctx, retryTimeout)
			err := client.Keys().View(keyclient.Snapshot{TS: ts}).Fill(reading, rows)
			cancel()
			if err != nil {
				return err
			}
			for _, row := range rows {
				old.add(Row{Key: row.Key, Value: row.Value, Delete: row.Value == nil})
			}
		}
		return commitAgain(ctx, client, old)
	}
}
