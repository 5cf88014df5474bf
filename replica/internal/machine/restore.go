package machine

import (
	"encoding/binary"
	"io"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
)

// A state from outside replaces the state of all replicas in three steps, within one term.
//
//	upload   The parts become data of the group. They have no effect yet.
//	try      The sender's own state machine restores them, and then its former state (Applier.Try).
//	restore  A command names the parts. Each replica restores them at this position.
//
// The obvious way is to leave out the trial, and to let each replica keep its state if the command fails. But
// a replica cannot know whether the state is wrong or its own disk has failed: in the second case it would
// continue with another state than the others. So one host decides before there is a command, and a replica
// on which the command fails applies nothing until it succeeds.
//
// A Restore has a position, but no Index: replicas of all releases must give the commands the same numbers.
// Its extensions, if it has any, are a word: the least Index of the restored state.

// upload identifies the parts of a state.
type upload struct{ term, number uint64 }

// announced is a bit in the number of an upload. If it is set, the state machine receives the upload as an
// uploadReader. Releases up to 0.6.0 never set it, so a replay of their Restores has the effect that it had
// on the other replicas.
const announced = 1 << 63

// uploadReader lets a state machine distinguish a state from outside from a snapshot of its own history.
// Package hashicorp looks for the method: its machine keeps the indexes rising across a Restore.
type uploadReader struct{ io.Reader }

func (uploadReader) ReplacesHistory() {}

// uploadOf returns the upload of a Restore or Discard.
func uploadOf(c *Command) upload { return upload{c.Numbers[0], c.Numbers[1]} }

func (u upload) parts(group uint64) engine.IterOptions {
	return engine.IterOptions{
		Lower: tagged(group, uploadTag, u.term, u.number), Upper: tagged(group, uploadTag, u.term, u.number+1),
	}
}

// Sender is the host on which Replace runs. Its methods wait.
type Sender interface {
	// Send passes a command to the leader of a term, and returns how it ended.
	Send(c *Command, term uint64) (Outcome, error)
	// Try calls Applier.Try when the host's data have everything that was sent.
	Try(c *Command) error
	// Discard passes a command to any leader, if this is possible soon.
	Discard(c *Command)
}

// Replace replaces the state of all replicas by the content of r. Later commands have an Index above least.
// number is random, and size is that of the parts.
func Replace(via Sender, r io.Reader, least, term, number uint64, size int64) (Outcome, error) {
	outcome, restore := Rejected, Command{Kind: Restore, Numbers: [3]uint64{term, number | announced}}
	if least > 0 {
		restore.Extensions = words(least)
	}
	var err error
	if restore.Numbers[2], err = sendParts(via, r, uploadOf(&restore), size); err == nil {
		err = via.Try(&restore)
	}
	if err == nil {
		outcome, err = via.Send(&restore, term)
	}
	if outcome == Rejected && restore.Numbers[2] > 0 {
		via.Discard(&Command{Kind: Discard, Numbers: [3]uint64{term, number | announced}})
	}
	return outcome, err
}

// sendParts uploads r up to io.EOF, and returns the number of bytes that may have arrived. Every other error
// of r is a failure, also io.ErrUnexpectedEOF: a gzip file or a download that is cut off ends with it.
func sendParts(via Sender, r io.Reader, u upload, size int64) (sent uint64, err error) {
	for part := uint64(0); ; part++ {
		data, err := io.ReadAll(io.LimitReader(r, size))
		if err != nil {
			return sent, errors.Annotatef(err, "the state cannot be read after %d bytes", sent+uint64(len(data)))
		}
		if len(data) > 0 {
			sent += uint64(len(data))
			if _, err := via.Send(&Command{Kind: Upload, Numbers: [3]uint64{u.number, part}, Data: data}, u.term); err != nil {
				return sent, errors.Annotate(err, "the state was not uploaded")
			}
		}
		if int64(len(data)) < size {
			return sent, nil
		}
	}
}

// restoreUploaded applies a Restore. The clients stay registered.
func (a *Applier) restoreUploaded(snap engine.Snapshot, at Position, c *Command) error {
	index := a.indexAfter(c)
	if index < a.stored { // the stored state is a later one
		if err := a.checkSkip(at); err != nil {
			return err
		}
	} else {
		a.partial = true
		if err := a.replaceByUpload(snap, c); err != nil {
			return errors.Annotate(err, "the state machine cannot restore the uploaded state")
		}
		a.partial = false
	}
	a.state.Index, a.restored, a.used = index, true, append(a.used, uploadOf(c))
	return nil
}

// indexAfter returns the Index of the state after a Restore.
func (a *Applier) indexAfter(c *Command) uint64 {
	if len(c.Extensions) != wordSize {
		return a.state.Index
	}
	return max(a.state.Index, binary.BigEndian.Uint64(c.Extensions))
}

func (a *Applier) replaceByUpload(snap engine.Snapshot, c *Command) error {
	return a.ReadUpload(snap, c, func(r io.Reader) error {
		if uploadOf(c).number&announced != 0 {
			r = uploadReader{r}
		}
		return a.replaceState(r, a.indexAfter(c))
	})
}

// ReadUpload passes the state that a Restore names to read. It can be called at any time.
func (a *Applier) ReadUpload(snap engine.Snapshot, c *Command, read func(io.Reader) error) error {
	return a.readParts(snap, engine.Default, uploadOf(c).parts(a.group), c.Numbers[2], read)
}

// During a trial the former state is in the host's own keys, which a received snapshot does not replace. A
// DurableMachine needs it after a crash, because its files may have the state of the trial.
//
//	savedPrefix id         → head    of the saved state; its Host is 0 until all parts are written
//	savedPrefix id part    → bytes
const savedPrefix = "\x02save" // the raftstore's own keys begin with 1

func savedKey(group uint64, part ...uint64) []byte {
	return appendWords(appendWords([]byte(savedPrefix), group), part...)
}

// Try returns an error unless the state machine can restore the upload of a Restore. Afterwards it may have
// any state, and the caller must call Prepare.
func (a *Applier) Try(e engine.Engine, c *Command) (err error) {
	defer a.hide(a.hide(Unbounded))
	a.prepared = false
	if err := a.save(e); err != nil {
		return errors.Annotate(err, "the present state cannot be saved")
	}
	snap := e.NewSnapshot()
	defer func() { _ = snap.Close() }()
	defer func() {
		if reason := recover(); reason != nil { // such as an index out of range, in a file of another format
			err = errors.Errorf("the state machine refuses the state with a panic: %v", reason)
		}
	}()
	a.tried, a.partial = true, true
	return errors.Annotate(a.replaceByUpload(snap, c), "the state machine refuses the state")
}

func (a *Applier) save(e engine.Engine) error {
	note := func(h Head) error {
		batch := e.NewBatch()
		defer func() { _ = batch.Close() }()
		batch.Put(engine.Local, savedKey(a.group), h.encode())
		return batch.Commit(h.Host != 0 && a.durable != nil)
	}
	write, err := a.snapshot()
	if err != nil {
		return err
	}
	if err := note(Head{}); err != nil {
		(&frozenState{write}).release(err)
		return err
	}
	w := &partWriter{from: a, engine: e, cf: engine.Local, prefix: savedKey(a.group), blocks: true}
	if err := w.writeAll(write); err != nil {
		return err
	}
	return note(Head{Index: max(a.state.Index, a.stored), Host: 1, Size: w.size})
}

// Prepare starts the state machine, or returns it to the state before a trial. It must succeed before each
// Advance or Follow, and usually does nothing.
func (a *Applier) Prepare(e engine.Engine) error {
	if !a.started {
		if err := a.start(e); err != nil {
			return err
		}
		a.started = true
	}
	if err := a.verify(e); err != nil || a.prepared {
		return err
	}
	return a.undoTrial(e)
}

// undoTrial restores the state before a trial, also if a crash has interrupted the trial.
func (a *Applier) undoTrial(e engine.Engine) error {
	snap := e.NewSnapshot()
	defer func() { _ = snap.Close() }()
	b, err := snap.Get(engine.Local, savedKey(a.group))
	if a.prepared = err == nil && b == nil; a.prepared || err != nil {
		return err
	}
	saved, err := decodeHead(b)
	if err != nil {
		return err
	}
	if a.trust == trusted && (a.tried || a.durable != nil && saved.Host != 0) {
		a.partial = true
		parts := engine.IterOptions{Lower: savedKey(a.group, 0), Upper: savedKey(a.group + 1)}
		back := func(r io.Reader) error { return a.replaceState(r, saved.Index) }
		if err := a.readParts(snap, engine.Local, parts, saved.Size, back); err != nil {
			return errors.Annotate(err, "the state machine cannot restore the state that it had before a trial")
		}
		a.tried, a.partial = false, false
	}
	batch := e.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.DeleteRange(engine.Local, savedKey(a.group), savedKey(a.group+1))
	a.prepared = true
	return batch.Commit(false)
}
