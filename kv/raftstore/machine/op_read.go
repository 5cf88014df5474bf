package machine

import (
	"encoding/binary"

	"github.com/shoal-kv/shoal/proto/region"
)

// A read without a lease, or from a follower.
//
// check    The peer leads, or the reader accepts any replica. The range's version is the one that the reader
//          knows.
// propose  Nothing. Raft asks a quorum whether the leader still leads (ReadIndex), and a follower asks its
//          leader to do so. All reads of one round share one request.
// apply    The answer contains an index. The read waits until this index is applied on this store, and on a
//          leader until an entry of its own term is applied (R10). Then the range's version is checked again:
//          an entry up to that index may have given a part of the range to another region, whose writes this
//          region does not have (S14).
// after    The shell takes a snapshot of the engine, and checks the region once more. If the leadership is
//          lost before, or no leader is known, the reader gets an error and repeats the read.
//
// Reads with a lease do not come here (RegionView.StillHolds). Raft's LeaseEnd defines the lease, and pair
// leases extend it (pair_lease.go).

// reader gets read indexes, and grants the reads that wait for them.
type reader struct {
	*round
	peers *roster

	// nextRead numbers the requests of all peers.
	nextRead uint64
}

// reads are the reads that wait in a peer.
type reads struct {
	// queue contains the reads that have not requested an index yet, and batches the others.
	queue   []*ReadRequest
	batches []*readBatch
	// granted is true once the index of some batch has been applied (op_catch_up.go).
	granted bool
}

// readBatch contains the reads that share one ReadIndex.
type readBatch struct {
	// id distinguishes this request from all others since the store started.
	id    uint64
	reads []*ReadRequest
	// index is the index that must be applied, or 0 until a quorum has answered.
	index uint64
	// lastRequestAt is the tick of the last request, after which a lost one is repeated, and firstRequestAt the
	// tick of the first.
	lastRequestAt, firstRequestAt uint64
}

// replicaReadTimeouts is the number of election timeouts for which a follower waits for its leader's answer.
const replicaReadTimeouts = 2

func (rd *reader) handleRead(r *ReadRequest) {
	p := rd.peers.find(r.RegionID)
	if err := admitRead(p, r); err != nil {
		rd.refuseReads(err, r)
		return
	}
	p.reads.queue = append(p.reads.queue, r)
	rd.peers.markDirty(p)
}

func admitRead(p *peer, r *ReadRequest) error {
	if p == nil {
		return &region.NotFoundError{RegionID: r.RegionID}
	}
	switch err := p.checkLeader(r.PeerID).(type) {
	case nil:
	case *region.NotLeaderError:
		if !p.electing() && (!r.Replica || err.Leader == nil) {
			return err
		}
	default:
		return err
	}
	if !p.initialized() {
		return &region.NotInitializedError{RegionID: p.regionID}
	}
	if err := p.damaged(); err != nil {
		return err
	}
	if p.merge.frozen() {
		return &region.MergingError{RegionID: p.regionID}
	}
	if r.Version != p.region.RegionEpoch.Version {
		return p.epochNotMatch()
	}
	return nil
}

// requestReadIndex sends one request for all reads of this round.
func (rd *reader) requestReadIndex(p *peer) {
	if len(p.reads.queue) == 0 || p.electing() {
		return
	}
	b := &readBatch{reads: p.reads.queue, firstRequestAt: p.ticks}
	p.reads.batches, p.reads.queue = append(p.reads.batches, b), nil
	rd.ask(p, b)
}

// ask sends a request that contains the peer, the start of the store and a number. A late answer to a request
// of an earlier start, or of another peer, must not answer this one (R9).
func (rd *reader) ask(p *peer, b *readBatch) {
	rd.nextRead++
	b.id, b.lastRequestAt = rd.nextRead, p.ticks
	ctx := binary.BigEndian.AppendUint64(make([]byte, 0, 24), p.id)
	ctx = binary.BigEndian.AppendUint64(ctx, rd.cfg.Seed)
	p.node.ReadIndex(binary.BigEndian.AppendUint64(ctx, b.id))
}

// retryReads repeats requests that have no answer after an election timeout. On a follower, reads fail after
// replicaReadTimeouts.
func (rd *reader) retryReads(p *peer) {
	kept := p.reads.batches[:0]
	for _, b := range p.reads.batches {
		timeout := uint64(rd.cfg.ElectionTicks)
		switch {
		case !p.isLeader() && p.ticks-b.firstRequestAt >= replicaReadTimeouts*timeout:
			rd.refuseReads(&region.ReadIndexNotReadyError{
				RegionID: p.regionID,
				Reason:   "the leader does not answer, or this replica lags",
			}, b.reads...)
			continue
		case b.index == 0 && p.ticks-b.lastRequestAt >= timeout:
			rd.ask(p, b)
		}
		kept = append(kept, b)
	}
	clear(p.reads.batches[len(kept):])
	p.reads.batches = kept
}

// confirmRead records the index in raft's answer.
func (rd *reader) confirmRead(p *peer, ctx []byte, index uint64) {
	if len(ctx) != 24 || binary.BigEndian.Uint64(ctx) != p.id || binary.BigEndian.Uint64(ctx[8:]) != rd.cfg.Seed {
		return
	}
	for _, b := range p.reads.batches {
		if b.id == binary.BigEndian.Uint64(ctx[16:]) {
			b.index = index
		}
	}
}

// grantReads answers the reads whose index is applied.
func (rd *reader) grantReads(p *peer) {
	if len(p.reads.batches) == 0 || p.snap.installing || p.isLeader() && p.applied.Term != p.term() {
		return
	}
	kept := p.reads.batches[:0]
	for _, b := range p.reads.batches {
		if b.index == 0 || b.index > p.applied.Index {
			kept = append(kept, b)
			continue
		}
		p.reads.granted = true
		for _, r := range b.reads {
			rd.grant(p, r)
		}
	}
	clear(p.reads.batches[len(kept):])
	p.reads.batches = kept
}

func (rd *reader) grant(p *peer, r *ReadRequest) {
	if r.Version != p.region.RegionEpoch.Version {
		rd.refuseReads(p.epochNotMatch(), r)
		return
	}
	rd.effects.Reply = append(rd.effects.Reply,
		Reply{Grant: r.Grant, Read: ReadGrant{Region: p.region, Term: p.applied.Term}})
}

func (s *reads) busy() bool { return len(s.queue) > 0 || len(s.batches) > 0 }

// conclude rejects the reads of a peer that does not lead. Reads that accept any replica continue as long as
// there is a leader to ask.
func (rd *reader) conclude(p *peer) {
	s := &p.reads
	if p.isLeader() || p.electing() || !s.busy() {
		return
	}
	err := p.notLeader()
	if p.leader() == nil {
		s.abandon(rd.round, err)
		return
	}
	kept := s.batches[:0]
	for _, b := range s.batches {
		mine := b.reads[:0]
		for _, r := range b.reads {
			if r.Replica {
				mine = append(mine, r)
			} else {
				rd.refuseReads(err, r)
			}
		}
		if b.reads = mine; len(mine) > 0 {
			kept = append(kept, b)
		}
	}
	clear(s.batches[len(kept):])
	s.batches = kept
}

func (s *reads) abandon(r *round, err error) {
	for _, b := range s.batches {
		r.refuseReads(err, b.reads...)
	}
	r.refuseReads(err, s.queue...)
	s.batches, s.queue = nil, nil
}
