package sim

import (
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
)

// A store receives its log steadily late, as behind a busy link, while heartbeats and closed timestamps are
// in time. So it always knows a closed timestamp whose index it has not reached. Its feeds and stale reads
// must neither use that one, nor wait for it.

func lateNemeses() []nemesis {
	return []nemesis{{name: "late", every: 15 * time.Second, draw: drawLate, do: doLate}}
}

func drawLate(d *draft) Step {
	return Step{
		Who: d.store(), For: d.between(5*time.Second, 30*time.Second),
		Amount: d.errorUpTo(10 * time.Second).Seconds(),
	}
}

func doLate(c *Cluster, s Step) (func(), bool) {
	hit := c.whoStores(s)
	set := func(late time.Duration) {
		for _, st := range hit {
			st.late = late
		}
	}
	set(time.Duration(s.Amount * float64(time.Second)))
	return func() { set(0) }, len(hit) > 0
}

// delayed returns the function that sends a message, after the delay of a late receiver.
func (s *store) delayed(to *store, m *raft_serverpb.RaftMessage, send func()) func() {
	if to.late == 0 || m.Message.GetMsgType() != eraftpb.MessageType_MsgAppend {
		return send
	}
	return func() { s.p.After(to.late, send) }
}
