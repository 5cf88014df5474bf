package machine

import (
	"bufio"
	"bytes"
	stderrors "errors"
	"io"
	"sync/atomic"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// Trimmer replaces the commands of a replica by a snapshot of its state machine. Otherwise they would fill
// the disk, and each start would apply all of them again.
//
//	Begin   freezes the state machine, between two commands, when enough commands have come since the last
//	        snapshot, or a Restore.
//	Write   writes the snapshot in parts, which may take long. No restart reads them yet.
//	Applied makes the snapshot the latest one, and deletes the commands that it contains, in one batch.
//
// No sync is needed: a crash keeps a prefix of the batches, so a head never survives without its parts. And
// the raftstore syncs the engine before it compacts the raft log.
//
// The raftstore may replace the region's data by a received snapshot at any time, and with them the parts. So
// Applied runs on the goroutine that does this, after each batch of the apply worker, and drops a snapshot
// that began before. After Write, the shell gives the apply worker something to do, because the group may be
// idle.
type Trimmer struct {
	group   uint64
	current atomic.Pointer[Image]
	// size is the size of the last snapshot that was written.
	size atomic.Uint64
	// latest is the Index of the last command in the latest snapshot. It changes on the apply worker.
	latest atomic.Uint64
	// spent are the uploads that the next snapshot replaces. Begin uses it while current is nil, and Applied
	// otherwise.
	spent []upload
	// written is the number of this replica's snapshots that became the latest one. Only Applied changes it.
	written uint64
	// began is set by the first snapshot since the start. Only Begin uses it.
	began bool
}

// NewTrimmer returns the Trimmer of a replica.
func NewTrimmer(group uint64) *Trimmer { return &Trimmer{group: group} }

// Latest returns the Index of the last command in the replica's latest snapshot, or 0 if it has none.
func (t *Trimmer) Latest() uint64 { return t.latest.Load() }

// Written counts the snapshots that have replaced commands. It must be called on the goroutine of Applied.
func (t *Trimmer) Written() uint64 { return t.written }

// Load finds the latest snapshot in the data engine. It must be called before the first Applied.
func (t *Trimmer) Load(e engine.Engine) error {
	snap := e.NewSnapshot()
	defer func() { _ = snap.Close() }()
	head, err := headOf(snap, t.group)
	t.latest.Store(head.Index)
	return err
}

// Image is the frozen state of a state machine.
type Image struct {
	from *Applier
	head Head
	// write writes the clients' sessions, and then state.
	write func(io.Writer) error
	state frozenState
	// restored is that of the Applier.
	restored bool
	// written is set when Write has ended. Then all parts are in the engine, unless failed is set.
	written atomic.Bool
	failed  bool
	// lost is set if a received snapshot has replaced the parts. Only Applied uses it.
	lost bool
}

// Begin returns a snapshot that must be written, or nil if none is due: the commands since the last one must
// take at least as many bytes as that snapshot, and as least, or contain a Restore. The first snapshot of a
// DurableMachine is due after its first command, so that it can replace the old files of a new member.
func (t *Trimmer) Begin(a *Applier, host, least uint64) (*Image, error) {
	first := a.durable != nil && !t.began && a.state.Index > 0 && t.Latest() == 0
	due := first || a.added >= max(least, t.size.Load()) || len(a.used) > 0
	if t.current.Load() != nil || !due {
		return nil, nil
	}
	if a.Partial() || a.state.Index < a.stored { // the state machine does not have the state of a.state
		return nil, nil
	}
	write, err := a.snapshot()
	if stderrors.Is(err, ErrSnapshotInProgress) {
		return nil, nil // the snapshot stays due
	}
	// Also after an error: the next attempt waits for as many commands.
	t.spent, a.added, a.used = append(t.spent, a.used...), 0, nil
	t.began = true
	if err != nil {
		return nil, err
	}
	frozen := a.sessions.frozen()
	i := &Image{from: a, head: a.state, restored: a.restored, state: frozenState{write}}
	i.write = func(w io.Writer) error {
		if err := writeSessions(w, frozen); err != nil {
			return err
		}
		return i.state.writeTo(w)
	}
	i.head.Host, i.head.Size = host, 0
	t.current.Store(i)
	return i, nil
}

// Write writes the parts of a snapshot. It may run on another goroutine than the Applier.
func (t *Trimmer) Write(i *Image, e engine.Engine) error {
	defer i.written.Store(true)
	i.failed = true // also after a panic
	w := &partWriter{from: i.from, engine: e, cf: engine.Default, prefix: i.head.parts(t.group).Lower}
	if err := w.writeSnapshot(i.write); err != nil {
		i.state.release(err)
		return err
	}
	i.failed, i.head.Size = false, w.size
	t.size.Store(w.size)
	return nil
}

// Applied must be called after each batch of the apply worker, on its goroutine.
func (t *Trimmer) Applied(effects *apply.Effects, e engine.Engine) error {
	i := t.current.Load()
	if in := effects.Install; in != nil && in.Region.Id == t.group {
		if i != nil {
			i.lost = true
		}
		if err := t.Load(e); err != nil {
			return err
		}
	}
	if i == nil || !i.written.Load() {
		return nil
	}
	defer t.current.Store(nil)
	snap := e.NewSnapshot()
	defer func() { _ = snap.Close() }()
	head, err := headOf(snap, t.group)
	if err != nil {
		return err
	}
	s, err := appliedState(snap, t.group)
	if err != nil {
		return err
	}
	batch := e.NewBatch()
	defer func() { _ = batch.Close() }()
	if removed := s.CommitTerm == 0; !i.failed && !i.lost && !removed && head.At.Before(i.head.At) {
		head = i.head
		t.replace(batch, i)
		t.latest.Store(head.Index)
		t.written++
	}
	kept := head.parts(t.group)
	batch.DeleteRange(engine.Default, tagged(t.group, partTag), kept.Lower)
	batch.DeleteRange(engine.Default, kept.Upper, tagged(t.group, partTag+1))
	return batch.Commit(false)
}

// replace makes a snapshot the latest one, and deletes the commands and uploads that it contains.
func (t *Trimmer) replace(batch engine.Batch, i *Image) {
	at := i.head.At
	erase := func(start, end []byte) { batch.DeleteRange(engine.Default, start, end) }
	erase(tagged(t.group, commandTag), tagged(t.group, commandTag, at.Term, at.Number+1))
	erase(tagged(t.group, uploadTag), tagged(t.group, uploadTag, at.Term)) // a Restore has the term of its upload
	for _, u := range t.spent {
		parts := u.parts(t.group)
		erase(parts.Lower, parts.Upper)
	}
	t.spent = nil
	batch.Put(engine.Default, tagged(t.group, headTag), i.head.encode())
	if !i.restored {
		batch.Put(engine.Default, tagged(t.group, endingTag), words(at.Term, at.Number))
	}
}

// restoreHead replaces the state by the snapshot that head describes.
//
// A DurableMachine may have this state already. An equal Index proves it only if the snapshot ends with a
// command: a Restore changes the state and keeps the Index.
func (a *Applier) restoreHead(snap engine.Snapshot, head *Head) error {
	ending, err := snap.Get(engine.Default, tagged(a.group, endingTag))
	if err != nil {
		return err
	}
	restored := !bytes.Equal(ending, words(head.At.Term, head.At.Number))
	stored := head.Index < a.stored || head.Index == a.stored && a.stored > 0 && !restored
	stored, a.partial = stored && !a.partial, true
	var known *sessions
	err = a.readParts(snap, engine.Default, head.parts(a.group), head.Size, func(r io.Reader) (err error) {
		buffered := bufio.NewReader(r)
		if known, err = readSessions(buffered); err != nil || stored {
			return err
		}
		return a.replaceState(buffered, head.Index)
	})
	if err != nil {
		return errors.Annotatef(err, "the state machine cannot restore the snapshot at command %d", head.Index)
	}
	a.state, a.sessions, a.restored, a.partial, a.added = *head, known, restored, false, 0
	return nil
}

// replaceState lets the state machine restore a state whose last command has this index.
func (a *Applier) replaceState(r io.Reader, index uint64) error {
	defer a.hide(a.hide(Unbounded))
	if a.durable != nil {
		a.stored = index
		return a.durable.RestoreAt(r, index)
	}
	return a.restore(r)
}
