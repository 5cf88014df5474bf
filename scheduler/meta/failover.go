package meta

import (
	"slices"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.etcd.io/raft/v3"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
)

// etcd replaces a leader after one to two election timeouts of silence. A shorter timeout would also depose
// leaders that are merely slow. But when a process dies, the kernel closes its connections, which never
// happens to a slow process. So the followers elect the next leader as soon as their connections break.
//
// A wrong suspicion does no harm. The campaign begins with a pre-vote, which changes no term, and which each
// member ignores that still hears the leader. Nor does a broken connection prove that the leader has stopped
// issuing timestamps: the winner waits for the end of its lease as after any election (package election).

// campaignInterval is the time between the campaigns of two followers. If they campaigned together, they
// would split the vote. It is longer than a tick, so that a living leader's heartbeat precedes the first
// campaign.
const campaignInterval = 3 * tick / 2

// watchLeader starts an election when the connections to etcd's leader break, until the member is closed.
func (n *Member) watchLeader() {
	var node *raft.Node
	transport, err := fieldOf[rafthttp.Transport](n.etcd.Server, "r", "transport")
	if err == nil {
		node, err = fieldOf[raft.Node](n.etcd.Server, "r", "Node")
	}
	if err != nil {
		n.cfg.Logger.Warn("a dead leader is replaced only after the election timeout", zap.Error(err))
		return
	}
	var connected types.ID // the leader, if this member was connected to it at the previous tick
	for wait.Sleep(n.ctx, tick) {
		switch leader := n.etcd.Server.Leader(); {
		case !transport.ActiveSince(leader).IsZero():
			connected = leader
		case leader != 0 && leader == connected:
			n.replaceLeader(*node, uint64(leader))
			connected = 0
		default:
			connected = 0
		}
	}
}

// replaceLeader lets this member vote at once, and campaigns in its rounds. It returns when there is a
// leader, or when a vote has begun, which another campaign would interrupt. After an election timeout, etcd
// campaigns by itself.
func (n *Member) replaceLeader(node raft.Node, lost uint64) {
	voters := slices.DeleteFunc(n.Members(), func(m MemberInfo) bool { return m.ID == lost || m.Learner })
	before := node.Status()
	if before.Lead != lost || len(voters) == 0 {
		return
	}
	n.cfg.Logger.Info("the connection to the leading scheduler is broken; this member is ready to elect another one")
	_ = node.ForgetLeader(n.ctx) // like Campaign, it fails only when the member stops
	for round := 0; round < int(electionTimeout/campaignInterval) && wait.Sleep(n.ctx, campaignInterval); round++ {
		if now := node.Status(); now.Lead != raft.None || now.Term != before.Term {
			return
		}
		if voters[round%len(voters)].ID == n.self.ID {
			_ = node.Campaign(n.ctx)
		}
	}
}
