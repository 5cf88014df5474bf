package replica

import (
	"cmp"
	"encoding/binary"
	stderrors "errors"
	"io/fs"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/engine"
)

// A checksum shows damaged bytes, but not missing ones: to a store, absence is no error. This file detects
// that the user's stores have lost something.

// roster lists the logs that have a durable state in Config.Log. It is in the data engine. Without it, a
// young group whose log is lost would look like one whose creation a crash has interrupted, and would begin
// again without its commands. Only the writer of the log uses it.
type roster struct {
	data engine.Engine
	// listed are the logs in the stored roster. unlisted are the logs that are not in it yet, because their
	// state may not be durable.
	listed, unlisted map[uint64]bool
}

const rosterPrefix = "\x02logs" // the raftstore's own keys begin with 1

func rosterKey(log uint64) []byte { return binary.BigEndian.AppendUint64([]byte(rosterPrefix), log) }

func (r *roster) load() (err error) {
	r.listed, r.unlisted = make(map[uint64]bool), make(map[uint64]bool)
	snap := r.data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	it, err := snap.NewIterator(engine.Local, engine.IterOptions{Lower: rosterKey(0), Upper: rosterKey(1 << 63)})
	if err != nil {
		return err
	}
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		r.listed[binary.BigEndian.Uint64(it.Key()[len(rosterPrefix):])] = true
	}
	return it.Close()
}

// before must be called before updates are written. A log leaves the roster before it loses its state.
func (r *roster) before(updates []LogUpdate) error {
	for i := range updates {
		switch u := &updates[i]; {
		case len(u.State) > 0:
			r.note(u.Log)
		case u.Destroy && r.listed[u.Log]:
			delete(r.listed, u.Log)
			if err := r.commit(func(b engine.Batch) { b.Delete(engine.Local, rosterKey(u.Log)) }); err != nil {
				return err
			}
		case u.Destroy:
			delete(r.unlisted, u.Log)
		}
	}
	return nil
}

// note notes that a log has a state.
func (r *roster) note(log uint64) {
	if !r.listed[log] {
		r.unlisted[log] = true
	}
}

// synced must be called after a sync of the logs, and before the host acknowledges anything that it covers.
func (r *roster) synced() error {
	if len(r.unlisted) == 0 {
		return nil
	}
	defer clear(r.unlisted)
	return r.commit(func(b engine.Batch) {
		for log := range r.unlisted { // order-free: one batch
			r.listed[log] = true
			b.Put(engine.Local, rosterKey(log), []byte{})
		}
	})
}

func (r *roster) commit(fill func(engine.Batch)) error {
	batch := r.data.NewBatch()
	defer func() { _ = batch.Close() }()
	fill(batch)
	return batch.Commit(true)
}

// load returns an error if the store has lost a log. The next sync adds the logs that the roster lacks, such
// as those of a release without it.
func (l *storedLog) load() error {
	err := l.roster.load()
	logs, unread := l.Regions()
	if err = cmp.Or(err, unread); err != nil {
		return err
	}
	for _, log := range logs {
		l.roster.note(log)
	}
	for log := range l.roster.listed { // order-free: any lost one
		if s, err := l.describe(log); err != nil || s.State == nil {
			return cmp.Or(err, errLostLog("log", log))
		}
	}
	return nil
}

func errLostLog(what string, log uint64) error {
	return errors.Errorf("Config.Log has lost %s %d, so this host has forgotten what it has acknowledged. Start the "+
		"host with an empty directory and empty stores, and add it again with Group.Change", what, log)
}

// The pauses between two checks of a store. A list of snapshots may be a request to an object store.
const (
	markPause = 500 * time.Millisecond
	listPause = 10 * time.Second
)

// watchStores is watchDirectory for the user's stores. Writes to a deleted file succeed, and so do writes to
// a table that somebody has emptied.
func (h *Host) watchStores() {
	const mark = "the mark of its host"
	if store := h.cfg.Log; store != nil {
		h.watchStore("Config.Log", markPause, func() (string, error) {
			if s, err := store.State(ownerLog); err != nil || len(s.State) > 0 {
				return "", err
			}
			return mark, nil
		})
	}
	if store := h.cfg.Stable; store != nil {
		h.watchStore("Config.Stable", markPause, func() (string, error) {
			if id, err := store.Get(identityKey); err != nil || len(id) > 0 {
				return "", err
			}
			return mark, nil
		})
	}
	if h.outboard != nil {
		h.watchStore("Config.Snapshots", listPause, h.outboard.Missing)
	}
}

// watchStore makes the host fail when the function missing returns the name of something that the store has
// lost, or when the store is gone. It ignores other errors: they may be temporary, and the calls that need
// the store report them.
func (h *Host) watchStore(name string, pause time.Duration, missing func() (string, error)) {
	h.running.Go(func() {
		for wait.Sleep(h.ctx, pause) {
			switch what, err := missing(); {
			case what != "":
				h.store.Fail(errors.Errorf("%s has lost %s while this host was running", name, what))
			case stderrors.Is(err, files.ErrGone) || stderrors.Is(err, fs.ErrNotExist):
				h.store.Fail(errors.Annotate(err, name))
			}
		}
	})
}
