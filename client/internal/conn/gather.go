package conn

import (
	"runtime"
	"time"
)

// A message costs the client and the store more than a get does. If each read left at once, a small answer
// would cause a small message, and that would cause the next small answer. But a store that is short of CPU
// and has many reads of this stream would not begin a further one anyway. So new reads wait until they are a
// third of the stream's reads, much as in Nagle's algorithm. Any other request ends that wait.
//
// Beside writes, a read usually belongs to a transaction. If that read waits, the commit misses the raft
// entry of the transactions that began with it, and needs a further sync. So each unanswered write raises the
// number of reads from which new ones wait. The writes of a wave do not count, because a wave waits for the
// transactions that still read.

const (
	// manyReads is the number of unanswered reads from which new ones wait, if no write is unanswered.
	manyReads = 8
	// gatherShare is the divisor of the reads that are worth a message.
	gatherShare = 3
	// maxGatherWait limits the wait, because the earlier reads may be waiting for locks.
	maxGatherWait = time.Millisecond
)

// gathering counts the reads of a stream.
type gathering struct {
	// unanswered includes the unsent reads.
	unanswered, unsent int
	// writes is the number of other unanswered requests, without those of waves.
	writes int
	// shortOfCPU is what the store has reported with its last answer.
	shortOfCPU bool
}

// count adds a waiter's request to the unanswered ones, or removes it if n is -1.
func (g *gathering) count(w *waiter, n int) {
	switch {
	case w.isRead:
		g.unanswered += n
	case !w.held:
		g.writes += n
	}
}

// gathers reports whether the queue should wait for more reads.
func (st *stream) gathers() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	g := &st.reads
	onlyReads := len(st.queue) == 1 && st.queue[0].commands == g.unsent
	many := g.unanswered >= manyReads*(1+g.writes)
	return onlyReads && g.shortOfCPU && many && g.unsent*gatherShare < g.unanswered
}

// gather returns when the queue should be sent. Each new request and each answer wakes it.
func (st *stream) gather() {
	runtime.Gosched() // callers that were answered together are about to send together
	if !st.gathers() {
		return
	}
	limit := time.NewTimer(maxGatherWait)
	defer limit.Stop()
	for waits := true; waits; waits = st.gathers() {
		select {
		case <-st.wake:
			runtime.Gosched()
		case <-limit.C:
			return
		}
	}
}
