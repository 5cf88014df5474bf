package storemsg

import (
	"encoding/json"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/proto/consistency"
)

// Healing is a step of the comparison that finds and rebuilds a wrong replica (op_heal.go in package
// machine).
type Healing struct {
	Step HealingStep `json:"step"`
	// Term is the leader's term. A message of another term has no effect.
	Term uint64 `json:"term"`
	// Index is the index of the comparison.
	Index uint64 `json:"index,omitempty"`
	// Hash and Parts are the sender's hashes of its replica. Damaged means that the replica has no valid hash,
	// because its data is being replaced.
	Hash    uint64             `json:"hash,omitempty"`
	Damaged bool               `json:"damaged,omitempty"`
	Parts   []consistency.Part `json:"parts,omitempty"`
	// Copied means that the sender's replica is a copy that no comparison has confirmed. An earlier build
	// does not know that, and its replicas count as witnesses.
	Copied bool `json:"copied,omitempty"`
	// Rebuilt means that the sender's copy has replaced data that differed.
	Rebuilt bool `json:"rebuilt,omitempty"`
	// Keys is where the receiver's replica differs.
	Keys *consistency.Span `json:"keys,omitempty"`
}

// HealingStep is the purpose of a Healing.
type HealingStep uint8

const (
	// Differs is from a follower: its replica differs from the leader's.
	Differs HealingStep = iota + 1
	// HashInParts is from the leader: hash the comparison at Index in parts, and report the hashes.
	HashInParts
	// ReportHash is from a follower: its hashes.
	ReportHash
	// Rebuild is from the leader, which agrees with a majority: the receiver's replica is wrong.
	Rebuild
	// NoMajority is from the leader: the receiver's replica differs, and nothing shows which one is right.
	NoMajority
	// Agrees is from a follower: it has the leader's Hash at Index. Earlier builds ignore this step and the
	// following ones.
	Agrees
	// Confirmed is from the leader: Hash is right at Index.
	Confirmed
	// Copied is from a follower: a snapshot has replaced its data, and it requests a comparison.
	Copied
)

// Put implements Message.
func (h Healing) Put(m *raft_serverpb.RaftMessage) {
	b, err := json.Marshal(h)
	if err != nil {
		panic(err) // only numbers, booleans and bytes, which always encode
	}
	m.ExtraMsg, m.ExtraCtx = &raft_serverpb.ExtraMessage{Type: TypeHealing}, b
}

func decodeHealing(b []byte) (Message, error) {
	var h Healing
	if err := json.Unmarshal(b, &h); err != nil || h.Step == 0 {
		return nil, errors.Annotatef(ErrMalformed, "step %d of a comparison: %v", h.Step, err)
	}
	return h, nil
}
