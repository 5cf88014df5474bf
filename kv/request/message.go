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
	// ReadScans calls TaskSet.ExecuteShort for the first runs in one time slice, and then their Run.Executed. It
	// may skip any number of runs, for example after an error: each of them then continues alone.
	ReadScans(runs []*Run, snaps []storage.Snapshot)
}

// Issue begins the runs of a message. It performs the short ones itself, as far as they need not wait. It
// begins with those that write, because the others may have to wait until the client reads their answers.
func Issue(shell MessageShell, runs []*Run) {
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
				r.advance(nil)
			}
		}
	}
	issueScans(shell, scans)
	snaps, end := readNow(shell, readers)
	defer end()
	for i := advanceWriters(shell, readers, snaps); i < len(readers); i++ {
		readers[i].advance(snaps[i])
	}
}

// readNow returns the snapshots of runs that have started. T7: an earlier snapshot could lack a write that
// has ended before the start, and for which the tasks therefore do not wait.
func readNow(shell MessageShell, runs []*Run) (snaps []storage.Snapshot, end func()) {
	targets := make([]storage.Target, len(runs))
	for i, r := range runs {
		targets[i] = r.Target
	}
	return shell.ReadNow(targets)
}

// advanceWriters advances the runs at the front that hold latches, and returns their number. It executes all
// of them before it submits the first write, so that the writes of a message share a sync.
func advanceWriters(shell MessageShell, runs []*Run, snaps []storage.Snapshot) (n int) {
	var ready []*Run
	for ; n < len(runs) && runs[n].Latched(); n++ {
		if runs[n].advanceToWrite(snaps[n]) {
			ready = append(ready, runs[n])
		}
	}
	shell.WriteTogether(len(ready), func() {
		for _, r := range ready {
			r.write()
		}
	})
	return n
}

// issueScans begins runs of short scans, on as few goroutines as their rows allow.
//
// A task set of short scans is for one region. In a store with many regions, most task sets therefore have a
// single scan, and each would need its own goroutine, snapshot, iterator and message to the client.
func issueScans(shell MessageShell, runs []*Run) {
	for len(runs) > 0 {
		n := sharedScans(runs)
		together := runs[:n]
		if runs = runs[n:]; n == 1 {
			together[0].Shell.Go(together[0].Begin)
		} else {
			together[0].Shell.Go(func() { scanTogether(shell, together) })
		}
	}
}

// scanTogether performs runs of short scans on one snapshot of the engine. No run waits for another region:
// one that cannot be answered at the first attempt continues alone.
func scanTogether(shell MessageShell, runs []*Run) {
	for _, r := range runs {
		r.event((*Executor).StartSet)
	}
	snaps, end := readNow(shell, runs)
	defer end()
	ready := 0
	for i, r := range runs {
		// The executor may have given the first task longer work, such as the search for all locks of its region.
		if snaps[i] != nil && r.step == Read && !r.Tasks[0].takesLong() {
			runs[ready], snaps[ready] = r, snaps[i]
			ready++
		} else {
			r.continueElsewhere()
		}
	}
	if ready > 0 {
		shell.ReadScans(runs[:ready], snaps[:ready])
	}
	for _, r := range runs[:ready] {
		r.continueElsewhere()
	}
}
