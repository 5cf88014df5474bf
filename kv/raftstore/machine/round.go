package machine

import (
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/proto/registration"
)

// round is what all parts of a RaftMachine share during one call of Handle: the facts that none of them owns,
// and the effects, to which they only add.
type round struct {
	cfg Config
	// cluster is the last cluster level that the scheduler has reported (upgrade.go).
	cluster registration.Cluster
	// now is the round's time, and ticks the number of ticks since the start.
	now     Instant
	ticks   uint64
	stopped bool
	effects *Effects
}

func (r *round) reply(done func(error), err error) {
	if done != nil {
		r.effects.Reply = append(r.effects.Reply, Reply{Done: done, Err: err})
	}
}

func (r *round) refuseReads(err error, reads ...*ReadRequest) {
	for _, read := range reads {
		r.effects.Reply = append(r.effects.Reply, Reply{Grant: read.Grant, Err: err})
	}
}

func (r *round) send(msg *raft_serverpb.RaftMessage) { r.effects.Send = append(r.effects.Send, msg) }

func (r *round) run(job Job) { r.effects.Jobs = append(r.effects.Jobs, job) }

// tellStore sends mail to the StoreMachine.
func (r *round) tellStore(mail Mail) {
	r.effects.Mail = append(r.effects.Mail, Addressed{Store: true, Mail: mail})
}

// wakeAt requests a call of the machine at an Instant.
func (r *round) wakeAt(t Instant) {
	if r.effects.Wake == 0 || t < r.effects.Wake {
		r.effects.Wake = t
	}
}
