package machine

import (
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/consistency"
)

// A consistency check compares the replicas of a region: they must have the same data at the same index.
//
// check    The peer leads. The check runs on demand, and the leader starts one in every Config.HashTicks.
// propose  ComputeHash.
// apply    In a batch of its own. Directly after it, before anything else is applied, the shell takes a
//          snapshot of the engine. A job hashes the region's data and metadata in the snapshot and posts
//          HashComputed.
// after    The leader proposes VerifyHash with its hash. A replica that applies it compares the hash with its
//          own of the same index, at once or when its own is ready. Hashes are only in memory, so a replica
//          that has restarted or installed a snapshot in the meantime compares nothing. A difference is
//          reported, and begins the search for the wrong replica (op_heal.go). An agreement of all
//          replicas confirms them (op_confirm.go).

// CheckConsistency starts a comparison of the region's replicas. The request is complete when the leader has
// applied it (op_hash.go).
type CheckConsistency struct{}

func (CheckConsistency) isAdminOp() {}

// ReportDifference is a job that reports that this replica's hash differs from the leader's. It has no
// answer.
type ReportDifference struct {
	RegionID, PeerID uint64
	Check            HashCheck
}

func (ReportDifference) JobRegion() uint64 { return 0 }

// HashComputed contains the hash of a region's replica at an index. OK is false if the hash could not be
// computed.
type HashComputed struct {
	RegionID, PeerID uint64
	Index, Hash      uint64
	OK               bool
	// Copied: the replica is a copy that no comparison has confirmed (op_confirm.go).
	Copied bool
	// Parts are the hashes of the replica's parts, for a comparison in parts (op_heal.go).
	Parts []consistency.Part
}

func (HashComputed) IsMail() {}

// HashCheck is the last comparison of a replica.
type HashCheck struct {
	// Asked is the index of the last ComputeHash. Hash is the replica's own hash at Index, which is 0 if
	// there is none.
	Asked uint64 `json:"asked"`
	Index uint64 `json:"index"`
	Hash  uint64 `json:"hash,string"`
	// Copied is true if the replica was an unconfirmed copy at Index (op_confirm.go).
	Copied bool `json:"copied,omitempty"`
	// LeaderIndex and LeaderHash are from the last VerifyHash.
	LeaderIndex uint64 `json:"leader_index"`
	LeaderHash  uint64 `json:"leader_hash,string"`
	// Differs is true if the last two hashes of the same index were not equal.
	Differs bool `json:"differs"`
}

func (m *RaftMachine) checkConsistency(p *peer, done func(error)) error {
	cmd := entry.Part{Kind: entry.ComputeHash, Epoch: entry.EpochOf(p.region.RegionEpoch)}
	if err := p.node.Propose(entry.Encode(cmd)); err != nil {
		return errors.Annotatef(err, "region %d: cannot compare its replicas now", p.regionID)
	}
	m.await(p, done)
	return nil
}

func (m *RaftMachine) handleHashComputed(mail HashComputed) {
	p := m.peers[mail.RegionID]
	if p == nil || p.id != mail.PeerID || p.ending || !mail.OK {
		return
	}
	p.check.Index, p.check.Hash, p.check.Copied = mail.Index, mail.Hash, mail.Copied
	if p.isLeader() {
		cmd := entry.Part{
			Kind: entry.VerifyHash, Epoch: entry.EpochOf(p.region.RegionEpoch),
			Body: entry.EncodeVerifyHash(mail.Index, mail.Hash),
		}
		_ = p.node.Propose(entry.Encode(cmd)) // if it is dropped, another comparison follows
	}
	if mail.Index == p.heal.partsAt {
		m.reportHash(p, storemsg.Healing{Hash: mail.Hash, Parts: mail.Parts, Copied: mail.Copied})
	}
	m.compareHashes(p)
	m.markDirty(p)
}

func (m *RaftMachine) afterVerify(p *peer, v *apply.Verdict) {
	p.check.LeaderIndex, p.check.LeaderHash = v.Index, v.Hash
	m.compareHashes(p)
}

func (m *RaftMachine) compareHashes(p *peer) {
	c := &p.check
	if c.Index == 0 || c.Index != c.LeaderIndex {
		return
	}
	c.Differs = c.Hash != c.LeaderHash
	if !c.Differs {
		m.agrees(p)
		return
	}
	m.effects.Jobs = append(m.effects.Jobs, ReportDifference{RegionID: p.regionID, PeerID: p.id, Check: *c})
	m.differs(p)
}

// compareNext starts the comparison of the next regions, whether they hibernate or not. Each region is
// compared once in HashTicks. The comparisons are evenly distributed, because a store must not read all of
// its data at once. Each start of the store begins with another region, so that a store that restarts often
// still compares all of them.
func (m *RaftMachine) compareNext() {
	every, n := m.cfg.HashTicks, uint64(len(m.order))
	if every == 0 || n == 0 {
		return
	}
	at := m.cfg.Seed%every + m.ticks
	for i := (at - 1) * n / every; i < at*n/every; i++ {
		if p := m.peers[m.order[i%n]]; p.isLeader() && !p.ending && !p.merge.yielded {
			m.markDirty(p)
			_ = m.checkConsistency(p, func(error) {}) // if it is dropped, the next interval repeats it
		}
	}
}
