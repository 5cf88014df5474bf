package server

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/usage"
)

// issueSets performs the task sets of the stream's message.
func (st *stream) issueSets(received time.Time) {
	sets := st.callers.sets.All
	if len(sets) == 0 {
		return
	}
	runs := make([]*request.Run, len(sets))
	for i, set := range sets {
		r := st.server.newRun(st.ctx, set, st, received)
		r.meters = st.meters
		runs[i] = &r.Run
	}
	request.Issue(st, runs)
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

// ReadScans implements request.MessageShell. It executes the task sets before it answers any of them, so that
// their answers share a message.
func (st *stream) ReadScans(runs []*request.Run, snaps []storage.Snapshot) {
	ctx, cancel := runs[0].Shell.(*taskRun).limited()
	defer cancel()
	leave, err := st.room(ctx, true)
	if err != nil {
		return
	}
	defer leave()
	for _, r := range runs[:st.executeScans(ctx, runs, snaps)] {
		r.Executed()
	}
	_ = st.flushLarge()
}

// executeScans executes task sets in one time slice until their answers are large, and returns their number.
func (st *stream) executeScans(ctx context.Context, runs []*request.Run, snaps []storage.Snapshot) (n int) {
	s := st.server
	long := s.timeSlices.begin(ctx, s.access.ownerOfKeys(st.ctx, runs[0].Shell.(*taskRun).first()))
	defer long.End()
	if err := long.Checkpoint(); err != nil {
		return 0
	}
	for now, size := s.now(), 0; n < len(runs) && size < flushSize; n++ {
		r := runs[n].Shell.(*taskRun)
		r.in(&r.waited)
		size += r.ExecuteShort(ctx, snaps[n], now)
		r.in(&r.reading)
		countTasks(r.meters, r.until, usage.Amount{ReadTime: r.reading}, r.Tasks)
	}
	return n
}
