package request

import (
	"slices"

	"github.com/shoal-kv/shoal/kv/storage"
)

// MessageShell has what the runs of one message share.
type MessageShell interface {
	// ReadNow returns a snapshot of each region that can be read at once, and nil for the others. These are
	// views of one snapshot of the engine, and are valid until end.
	ReadNow(targets []storage.Target) (snaps []storage.Snapshot, end func())
	// WriteTogether calls submit, which submits n writes, so that these share a sync.
	WriteTogether(n int, submit func())
	// ReadScans performs a sequence of short scans, each call of Sequence.Execute in one time slice.
	ReadScans(scans *Sequence)
}

// Issue begins the runs of a message, and returns the sequence of the short ones that can read at once. The
// caller must perform it. The runs that write come first, because the others may have to wait until the
// client reads their answers.
func Issue(shell MessageShell, runs []*Run) *Sequence {
	slices.SortStableFunc(runs, func(a, b *Run) int {
		if a.Latched() == b.Latched() {
			return 0
		} else if a.Latched() {
			return -1
		}
		return 1
	})
	var scans []*Run
	readers := runs[:0]
	for _, r := range runs {
		switch {
		case r.ShortScans():
			scans = append(scans, r)
		case r.TakesLong():
			r.Shell.Go(r.Begin)
		default:
			r.event((*Executor).StartSet)
			if r.step == Read && !r.TakesLong() {
				readers = append(readers, r)
			} else {
				r.advance()
			}
		}
	}
	issueScans(shell, scans)
	return newSequence(shell, readers)
}

// newSequence returns the sequence of those runs whose snapshots are ready. The others continue alone. All
// are at the step Read. T7: a snapshot from before that step could lack a write that has ended before the
// start of a task, and for which the task therefore does not wait.
func newSequence(shell MessageShell, runs []*Run) *Sequence {
	targets := make([]storage.Target, len(runs))
	for i, r := range runs {
		targets[i] = r.Target
	}
	snaps, end := shell.ReadNow(targets)
	s := &Sequence{shell: shell, runs: runs[:0], snaps: snaps[:0], hold: storage.Hold{End: end}}
	for i, r := range runs {
		snap := snaps[i]
		if snap == nil {
			snap = s.ownSnapshot(r)
		}
		if snap != nil {
			s.runs, s.snaps = append(s.runs, r), append(s.snaps, snap)
		}
	}
	if s.Done() {
		end()
	}
	return s
}

// ownSnapshot returns a snapshot for a run that cannot use the shared one, such as a stale read. It returns
// nil if the run continues alone.
func (s *Sequence) ownSnapshot(r *Run) storage.Snapshot {
	if r.ShortScans() {
		r.continueElsewhere()
		return nil
	}
	snap, ready, err := r.Shell.Snapshot()
	if !ready {
		return nil
	}
	if err != nil {
		r.GotSnapshot(nil, err)
		return nil
	}
	others := s.hold.End
	s.hold.End = func() {
		_ = snap.Close() // an error does not invalidate what was read
		others()
	}
	return snap
}

// issueScans begins runs of short scans, on as few goroutines as their rows allow.
//
// A task set of short scans is for one region. In a store with many regions, most task sets therefore have a
// single scan, and each would need its own goroutine, snapshot, iterator and message to the client.
func issueScans(shell MessageShell, runs []*Run) {
	for len(runs) > 0 {
		n := sharedScans(runs)
		together := runs[:n:n]
		if runs = runs[n:]; n == 1 && len(together[0].Tasks) == 1 {
			together[0].Shell.Go(together[0].Begin)
		} else {
			together[0].Shell.Go(func() { scanTogether(shell, together) })
		}
	}
}

// scanTogether performs runs of short scans on one snapshot of the engine. No run waits for another region:
// one that cannot be answered at the first attempt continues alone.
func scanTogether(shell MessageShell, runs []*Run) {
	ready := runs[:0]
	for _, r := range runs {
		r.event((*Executor).StartSet)
		// The executor may have given the first task longer work, such as the search for all locks of its region.
		if r.step == Read && !r.Tasks[0].takesLong() {
			ready = append(ready, r)
		} else {
			r.continueElsewhere()
		}
	}
	shell.ReadScans(newSequence(shell, ready))
}
