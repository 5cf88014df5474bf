package server

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
)

// issueSets performs the task sets of the stream's message. An error ends the receiver.
func (st *stream) issueSets(received time.Time) error {
	sets := st.callers.sets.All
	if len(sets) == 0 {
		return nil
	}
	runs := make([]*request.Run, len(sets))
	for i, set := range sets {
		r := st.server.newRun(st.ctx, set, st, received)
		r.meters = st.meters
		runs[i] = &r.Run
	}
	return st.perform(request.Issue(st, runs))
}

// perform performs the short commands of a message. An error ends the receiver.
func (st *stream) perform(short *request.Sequence) error {
	for !short.Done() {
		if !short.First().Latched() {
			_ = st.flushLarge() // an error ends the stream, but the tasks must still leave the executor
		}
		finish := st.execute(st.ctx, short, func() { st.receiveAfter(st.perform(short)) })
		if finish != nil {
			finish()
			return errTakenOver
		}
		short.Advance()
	}
	return nil
}

// execute is Sequence.Execute. If a command waits for the disk, another goroutine calls takeOver, and execute
// returns the function that continues that command.
func (st *stream) execute(ctx context.Context, s *request.Sequence, takeOver func()) (finish func()) {
	watch := st.server.deps.Disk.Readers.Watch(func() {
		finish = s.Leave()
		st.server.deps.Disk.Readers.Go(st.work, takeOver)
	})
	defer watch.Close()
	s.Execute(ctx, st.server.now(), watch)
	return finish
}

// ReadNow implements request.MessageShell.
func (st *stream) ReadNow(targets []storage.Target) (snaps []storage.Snapshot, end func()) {
	return st.server.readNow(targets)
}

// WriteTogether implements request.MessageShell.
func (st *stream) WriteTogether(n int, submit func()) {
	if writer, ok := st.server.storage.(storage.ManyWriter); ok && n > 1 {
		writer.WriteTogether(submit)
	} else {
		submit()
	}
}

// ReadScans implements request.MessageShell.
func (st *stream) ReadScans(scans *request.Sequence) {
	for kept := true; kept && !scans.Done(); {
		kept = st.readSomeScans(scans)
	}
}

// readSomeScans executes scans in one time slice until their answers are large, and then sends these. It
// returns false if another goroutine has taken over the sequence.
func (st *stream) readSomeScans(scans *request.Sequence) (kept bool) {
	first := scans.First().Shell.(*taskRun)
	ctx, cancel := first.limited()
	defer cancel()
	leave, err := st.room(ctx, true)
	defer leave()
	var finish func()
	if err == nil {
		long := st.server.beginLongRead(ctx, st.ctx, first.first())
		if err = long.Checkpoint(); err == nil {
			finish = st.execute(ctx, scans, func() { st.ReadScans(scans) })
		}
		long.End()
	}
	switch {
	case err != nil:
		scans.Scatter()
	case finish != nil:
		finish()
	default:
		scans.Advance()
	}
	_ = st.flushLarge()
	return finish == nil
}
