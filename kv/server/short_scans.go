package server

import (
	"context"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/usage"
)

// A group of short scans is for one region. In a store with many regions, most groups therefore have a single
// scan, and each would need its own goroutine, snapshot, iterator and message to the client. So the groups of
// a message run together if they can be read at once. No group waits for another region: one that cannot be
// answered at the first attempt continues on a goroutine of its own.

// issueScans starts groups of short scans, on as few goroutines as their rows allow.
func (st *stream) issueScans(runs []*groupRun) {
	for len(runs) > 0 {
		var shared request.SharedScans
		n := 0
		for n < len(runs) && shared.Fits(runs[n].Group) {
			shared.Add(runs[n].Group)
			n++
		}
		together := runs[:n]
		if n == 1 {
			st.spawn(together[0].perform)
		} else {
			st.spawn(func() { st.scanTogether(together) })
		}
		runs = runs[n:]
	}
}

// readyScans is a group of short scans with its snapshot.
type readyScans struct {
	*groupRun
	snap storage.Snapshot
}

// scanTogether performs groups of short scans on one snapshot of the engine.
func (st *stream) scanTogether(runs []*groupRun) {
	growStack()
	targets := make([]storage.Target, len(runs))
	for i, r := range runs {
		r.start()
		targets[i] = r.Target
	}
	snaps, end := st.server.readNow(targets) // after the check for writes in progress (T7)
	defer end()
	ready := make([]readyScans, 0, len(runs))
	for i, r := range runs {
		if snaps[i] != nil && r.Step() == request.Read && r.StillShort() {
			ready = append(ready, readyScans{r, snaps[i]})
		} else {
			r.awaitUnlessAnswered()
		}
	}
	if len(ready) > 0 {
		st.answerScans(ready)
	}
	for _, r := range ready {
		r.awaitUnlessAnswered()
	}
}

func (r *groupRun) awaitUnlessAnswered() {
	if r.Step() != request.Answer {
		r.await()
	}
}

// answerScans executes the groups before it answers any of them, so that their answers share a message.
// After an error it does nothing, because each group meets that error again when it continues alone.
func (st *stream) answerScans(ready []readyScans) {
	ctx, cancel := ready[0].limited()
	defer cancel()
	leave, err := st.room(ctx, true)
	if err != nil {
		return
	}
	defer leave()
	for _, r := range st.executeScans(ctx, ready) {
		r.event((*request.Executor).GroupExecuted)
	}
	_ = st.flushLarge()
}

// executeScans executes groups in one time slice until their answers are large, and returns those groups.
func (st *stream) executeScans(ctx context.Context, ready []readyScans) (executed []readyScans) {
	s := st.server
	long := s.timeSlices.begin(ctx, s.access.ownerOfKeys(st.ctx, ready[0].Tasks[0].Owner.(*received)))
	defer long.End()
	long.giveWay(s.writesShortOfCPU())
	if err := long.Checkpoint(); err != nil {
		return nil
	}
	now, size := s.now(), 0
	for i, r := range ready {
		if size >= flushSize {
			return ready[:i]
		}
		r.in(&r.waited)
		size += r.ExecuteShort(ctx, r.snap, now)
		r.in(&r.reading)
		countTasks(r.meters, r.until, usage.Amount{ReadTime: r.reading}, r.Tasks)
	}
	return ready
}
