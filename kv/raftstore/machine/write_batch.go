package machine

// The writes of a machine's regions are proposed in batches. A batch takes all writes that wait. It is done
// when its entries are committed, or their leaders have lost their terms. The next batch then starts, and
// does not wait until these entries are applied. So a lone write never waits, and batches grow with the load.
//
// In addition to its own bytes, a write costs a share of its entry (a raft message to each follower, an
// acknowledgement, an applied index) and a share of the round that processes it (a wake-up of every worker on
// the way, a sync, a frame between stores). A batch has one entry for each region, one sync of the log, and
// one frame to each other store. A region with so many writes that these costs no longer matter
// (worthAnEntry) waits for no batch.

// A batch lasts until its slowest region has committed. That region may have distant followers, or no quorum.
// So a region waits for the batch at most waitFactor times as long as its own last entry took, and at most
// maxBatchWait. Both limits must be far above the usual time of a batch under overload, or batches shrink
// just when they save most. A slow region joins no further batch before its entry is committed.
const (
	waitFactor   = 4
	maxBatchWait = 100_000_000 // 100 ms
)

// writeBatch is the state of a RaftMachine's batches.
type writeBatch struct {
	// number and began describe the last batch, and undecided counts its entries that are not committed.
	number    uint64
	began     Instant
	undecided int
	// limit is the longest time for which the last batch may delay the waiting peers.
	limit Instant
	// waiting are the peers whose writes wait for the next batch. open is true while they propose them.
	waiting []*peer
	open    bool
}

// holds reports whether a peer's writes must wait for the next batch, and adds the peer to it.
func (b *writeBatch) holds(p *peer) bool {
	if b.open || p.proposals.worthAnEntry() {
		return false
	}
	if !p.proposals.awaitsBatch {
		if len(b.waiting) == 0 {
			b.limit = maxBatchWait
		}
		if took := p.proposals.took; took > 0 {
			b.limit = min(b.limit, waitFactor*took)
		}
		p.proposals.awaitsBatch = true
		b.waiting = append(b.waiting, p)
	}
	return true
}

// proposeBatch proposes the next batch if it is due: it lists the waiting peers, and has them processed.
// Otherwise it sets the round's Wake to the due time.
func (ps *proposer) proposeBatch(processAll func()) {
	b := &ps.batch
	if len(b.waiting) == 0 || ps.stopped {
		return
	}
	if due := b.began + b.limit; b.undecided > 0 && ps.now < due {
		ps.wakeAt(due)
		return
	}
	for _, p := range b.waiting {
		p.proposals.awaitsBatch = false
		ps.peers.list(p)
	}
	clear(b.waiting)
	*b = writeBatch{number: b.number + 1, began: ps.now, waiting: b.waiting[:0], open: true}
	processAll()
	b.open = false
}

// join counts a peer's new entry, and returns the number of its batch, or 0 if no batch waits for it.
func (b *writeBatch) join(p *peer) uint64 {
	if !b.open || len(p.proposals.pending) > 0 {
		return 0
	}
	b.undecided++
	return b.number
}

// decided counts an entry that is committed, or no longer depends on this leader.
func (b *writeBatch) decided(e *pendingEntry) {
	if e.batch != 0 && e.batch == b.number {
		b.undecided--
	}
}
