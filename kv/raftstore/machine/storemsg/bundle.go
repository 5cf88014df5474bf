package storemsg

import (
	"encoding/binary"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/raft"
)

// MaxBundle is the greatest number of heartbeats and responses in one Bundle.
const MaxBundle = 1024

// Bundle contains the heartbeats of many regions for one store, and the responses to that store's heartbeats
// (bundles.go in package machine). It belongs to no region, so its region is 0.
//
// Its encoding consists of varints: the numbers of heartbeats and of responses, the fields of each, and the
// fields of the request and the grant, unless both are zero. The worker follows them, unless it is 0. A later
// release can append more after the worker, which this release ignores.
type Bundle struct {
	Heartbeats []Heartbeat
	Responses  []HeartbeatResponse
	Request    LeaseRequest
	Grant      LeaseGrant
	// Worker is the raft worker that has sent the request or the grant.
	Worker uint64
}

// LeaseRequest requests a pair lease (package pairlease). The zero value requests nothing.
type LeaseRequest struct {
	// Session changes when the sender restarts, or releases its followers. SentAt is a reading of its clock.
	Session, SentAt uint64
}

// LeaseGrant repeats a request, and grants it. The zero value grants nothing.
type LeaseGrant struct {
	LeaseRequest
	// Generation changes whenever a follower on the granting store may have been free to vote.
	Generation uint64
	// Hold is the time after the request for which the followers hold their votes. For each follower, this
	// ends at the latest Duration after the last heartbeat that it has answered in this generation.
	Hold, Duration uint64
}

// Heartbeat is a heartbeat of one region.
type Heartbeat struct {
	RegionID uint64
	raft.Heartbeat
}

// HeartbeatResponse is the response to a Heartbeat.
type HeartbeatResponse struct {
	RegionID uint64
	raft.HeartbeatResponse
}

// IsBundle reports whether a message has the type of a Bundle.
func IsBundle(m *raft_serverpb.RaftMessage) bool { return m.ExtraMsg.GetType() == TypeBundle }

// Len returns the number of heartbeats and responses.
func (b Bundle) Len() int { return len(b.Heartbeats) + len(b.Responses) }

// Put implements Message.
func (b Bundle) Put(m *raft_serverpb.RaftMessage) {
	const usualSize = 28
	out := appendNumbers(make([]byte, 0, usualSize*b.Len()), uint64(len(b.Heartbeats)), uint64(len(b.Responses)))
	for _, h := range b.Heartbeats {
		out = appendNumbers(out, h.RegionID, h.From, h.To, h.Term, h.Round, h.RoundStart, h.Commit, h.Cancelled)
	}
	for _, h := range b.Responses {
		out = appendNumbers(out, h.RegionID, h.From, h.To, h.Term, h.Round, h.RoundStart, h.Commit, h.Hold)
		out = appendNumbers(out, uint64(h.Stall))
	}
	if g := b.Grant; b.Request != (LeaseRequest{}) || g != (LeaseGrant{}) {
		out = appendNumbers(out, b.Request.Session, b.Request.SentAt, g.Session, g.SentAt, g.Generation, g.Hold, g.Duration)
		if b.Worker != 0 {
			out = appendNumbers(out, b.Worker)
		}
	}
	m.ExtraMsg, m.ExtraCtx = &raft_serverpb.ExtraMessage{Type: TypeBundle}, out
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func decodeBundle(data []byte) (Message, error) {
	r := numberReader{rest: data}
	var heartbeats, responses, stall uint64
	r.read(&heartbeats, &responses)
	if heartbeats > MaxBundle || responses > MaxBundle-heartbeats {
		return nil, errors.Annotatef(ErrMalformed, "a bundle has %d heartbeats and %d responses; the limit is %d together",
			heartbeats, responses, MaxBundle)
	}
	b := Bundle{Heartbeats: make([]Heartbeat, heartbeats), Responses: make([]HeartbeatResponse, responses)}
	for i := range b.Heartbeats {
		h := &b.Heartbeats[i]
		r.read(&h.RegionID, &h.From, &h.To, &h.Term, &h.Round, &h.RoundStart, &h.Commit, &h.Cancelled)
	}
	for i := range b.Responses {
		h := &b.Responses[i]
		r.read(&h.RegionID, &h.From, &h.To, &h.Term, &h.Round, &h.RoundStart, &h.Commit, &h.Hold, &stall)
		h.Stall = raft.Stall(min(stall, uint64(raft.StallWrite)))
	}
	if g := &b.Grant; len(r.rest) > 0 {
		r.read(&b.Request.Session, &b.Request.SentAt, &g.Session, &g.SentAt, &g.Generation, &g.Hold, &g.Duration)
	}
	if !r.failed && len(r.rest) > 0 {
		r.read(&b.Worker)
	}
	if r.failed {
		return nil, errors.Annotate(ErrMalformed, "a bundle lacks some of its numbers")
	}
	return b, nil
}

// numberReader reads varints. After a failure it leaves the targets unchanged.
type numberReader struct {
	rest   []byte
	failed bool
}

func (r *numberReader) read(targets ...*uint64) {
	for _, target := range targets {
		n, size := binary.Uvarint(r.rest)
		if size <= 0 {
			r.failed = true
			return
		}
		*target, r.rest = n, r.rest[size:]
	}
}
