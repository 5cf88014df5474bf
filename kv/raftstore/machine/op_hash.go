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

func (rp *repairer) checkConsistency(p *peer, done func(error)) error {
	cmd := p.part(entry.ComputeHash, nil)
	if err := p.node.Propose(entry.Encode(cmd)); err != nil {
		return errors.Annotatef(err, "region %d: cannot compare its replicas now", p.regionID)
	}
	rp.writes.pend(p, []func(error){done}, 0)
	return nil
}

func (rp *repairer) handleHashComputed(mail HashComputed) {
	p := rp.peers.live(mail.RegionID, mail.PeerID)
	if p == nil || !mail.OK {
		return
	}
	p.check.Index, p.check.Hash, p.check.Copied = mail.Index, mail.Hash, mail.Copied
	if p.isLeader() {
		cmd := p.part(entry.VerifyHash, entry.EncodeVerifyHash(mail.Index, mail.Hash))
		_ = p.node.Propose(entry.Encode(cmd)) // if it is dropped, another comparison follows
	}
	if mail.Index == p.heal.partsAt {
		rp.reportHash(p, storemsg.Healing{Hash: mail.Hash, Parts: mail.Parts, Copied: mail.Copied})
	}
	rp.compareHashes(p)
	rp.peers.markDirty(p)
}

// afterHashes takes what applied entries have shown about the comparison of the replicas.
func (rp *repairer) afterHashes(p *peer, res *apply.Results) {
	if res.HashAt > 0 {
		p.check.Asked = res.HashAt
	}
	if res.DiffersAt > p.confirm.confirmedAt { // a split or a merge may have brought it
		p.heal.differsAt = max(p.heal.differsAt, res.DiffersAt)
	}
	if v := res.Verify; v != nil {
		p.check.LeaderIndex, p.check.LeaderHash = v.Index, v.Hash
		rp.compareHashes(p)
	}
}

func (rp *repairer) compareHashes(p *peer) {
	c := &p.check
	if c.Index == 0 || c.Index != c.LeaderIndex {
		return
	}
	c.Differs = c.Hash != c.LeaderHash
	if !c.Differs {
		rp.agrees(p)
		return
	}
	rp.run(ReportDifference{RegionID: p.regionID, PeerID: p.id, Check: *c})
	rp.differs(p)
}

// compareNext starts the comparison of the next regions, whether they hibernate or not. Each region is
// compared once in HashTicks. The comparisons are evenly distributed, because a store must not read all of
// its data at once. Each start of the store begins with another region, so that a store that restarts often
// still compares all of them. Each machine has another phase, so that their comparisons do not coincide.
func (rp *repairer) compareNext() {
	peers := rp.peers.all()
	every, n := rp.cfg.HashTicks, uint64(len(peers))
	if every == 0 || n == 0 {
		return
	}
	at := (rp.cfg.Seed+rp.cfg.Worker*0x9E3779B97F4A7C15)%every + rp.ticks
	for i := (at - 1) * n / every; i < at*n/every; i++ {
		if p := peers[i%n]; p.isLeader() && !p.ending && !p.merge.yielded {
			rp.peers.markDirty(p)
			_ = rp.checkConsistency(p, func(error) {}) // if it is dropped, the next interval repeats it
		}
	}
}
