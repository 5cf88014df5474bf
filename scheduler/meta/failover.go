package meta

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
)

// etcd replaces a leader after a random time of one to two election timeouts, and after a split vote it waits
// as long again. A timeout that bounds this by two seconds would also depose leaders that are merely slow. So
// the timeout stays long, and the followers act earlier: when their connections to the leader break, as they
// do when its process dies, or after a fixed time of silence. They then campaign in a fixed order.
//
// A wrong suspicion does no harm. The campaign begins with a pre-vote, which changes no term, and which each
// member ignores that still hears the leader. Nor does a suspicion prove that the leader has stopped issuing
// timestamps: the winner waits for the end of its lease as after any election (package election).

// silentTicks is the number of ticks without a message after which a follower gives up its leader. The leader
// sends a heartbeat at each tick.
const silentTicks = 10

// campaignInterval is the time between the campaigns of two followers. If they campaigned together, they
// would split the vote. It is longer than a tick, so that a living leader's heartbeat precedes the first
// campaign.
const campaignInterval = 3 * tick / 2

// leaderWatch receives the raft messages for this member's etcd, and has the parts of etcd that watchLeader
// needs.
type leaderWatch struct {
	*etcdserver.EtcdServer
	// heard is set at each message of the leader.
	heard atomic.Bool

	transport *rafthttp.Transport
	node      *raft.Node
	// ticked is the time of raft's latest tick, and tickedMu guards it.
	ticked   *time.Time
	tickedMu *sync.RWMutex
}

// Process implements rafthttp.Raft.
func (w *leaderWatch) Process(ctx context.Context, m raftpb.Message) error {
	if m.From == w.Lead() {
		w.heard.Store(true)
	}
	return w.EtcdServer.Process(ctx, m)
}

// stalls reports whether this member's raft has missed a tick, as it does while it waits for a sync.
func (w *leaderWatch) stalls() bool {
	w.tickedMu.RLock()
	defer w.tickedMu.RUnlock()
	return time.Since(*w.ticked) > 2*tick
}

// listenToLeader makes the messages of all later connections pass a leaderWatch. It returns nil if this
// version of etcd does not allow that.
func (n *Member) listenToLeader() *leaderWatch {
	s := n.etcd.Server
	w := &leaderWatch{EtcdServer: s}
	var transportMu *sync.RWMutex
	var errs [5]error
	w.transport, errs[0] = fieldOf[rafthttp.Transport](s, "r", "transport")
	transportMu, errs[1] = fieldOf[sync.RWMutex](s, "r", "transport", "mu")
	w.node, errs[2] = fieldOf[raft.Node](s, "r", "Node")
	w.ticked, errs[3] = fieldOf[time.Time](s, "r", "latestTickTs")
	w.tickedMu, errs[4] = fieldOf[sync.RWMutex](s, "r", "tickMu")
	if err := errors.Join(errs[:]...); err != nil {
		n.cfg.Logger.Warn("a dead leader is replaced only after the election timeout", zap.Error(err))
		return nil
	}
	transportMu.Lock()
	defer transportMu.Unlock()
	w.transport.Raft = w
	return w
}

// watchLeader starts an election when etcd's leader seems to have failed, until the member is closed.
func (n *Member) watchLeader(w *leaderWatch) {
	var s suspicion
	for wait.Sleep(n.ctx, tick) {
		leader := w.Leader()
		if leader == w.MemberID() {
			leader = 0
		}
		why := s.next(sight{
			leader: leader, connected: !w.transport.ActiveSince(leader).IsZero(),
			heard: w.heard.Swap(false), stalls: w.stalls(),
		})
		if why != "" {
			n.replaceLeader(*w.node, uint64(leader), why)
		}
	}
}

// sight is what a member knows about etcd's leader at one tick.
type sight struct {
	// leader is 0 unless this member follows another one.
	leader types.ID
	// heard is true if the leader has sent a message since the previous tick. stalls is true if this member's
	// own raft does not tick.
	connected, heard, stalls bool
}

// suspicion decides when a follower gives up its leader. It counts ticks, and not time: consider a machine or
// a disk that stops all members for two seconds. Afterwards the leader is as healthy as its followers.
type suspicion struct {
	previous sight
	silent   int
}

// next returns the reason to give up the leader at this tick, or "".
func (s *suspicion) next(now sight) (why string) {
	previous := s.previous
	s.previous = now
	if now.leader == 0 || now.leader != previous.leader {
		s.silent = 0
		return ""
	}
	if now.heard {
		s.silent = 0
	} else if !now.stalls {
		s.silent++
	}
	switch {
	case previous.connected && !now.connected:
		why = "the connection to the leading scheduler is broken"
	case s.silent >= silentTicks:
		why = "the leading scheduler is silent"
	default:
		return ""
	}
	*s = suspicion{}
	return why
}

// replaceLeader lets this member vote at once, and campaigns in its rounds. It returns when there is a
// leader, or when a vote has begun, which another campaign would interrupt. After an election timeout, etcd
// campaigns by itself.
func (n *Member) replaceLeader(node raft.Node, lost uint64, why string) {
	voters := slices.DeleteFunc(n.Members(), func(m MemberInfo) bool { return m.ID == lost || m.Learner })
	before := node.Status()
	if before.Lead != lost || len(voters) == 0 {
		return
	}
	n.cfg.Logger.Info(why + "; this member is ready to elect another one")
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
