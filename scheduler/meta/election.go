package meta

import (
	"context"
	"encoding/json"
	"math"
	"time"

	"github.com/pingcap/errors"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/election"
)

const (
	leaderKey = "leader"
	// A member reads the leader key every campaignEvery. After etcd has elected a leader, it reads the key every
	// campaignSoon for the time of settling, because the key then changes soon.
	campaignEvery  = 50 * time.Millisecond
	campaignSoon   = 5 * time.Millisecond
	settling       = time.Second
	electionCallBy = 3 * time.Second
)

// leaderRecord is the value of the leader key.
type leaderRecord struct {
	MemberInfo
	// Lease is the holder's lease. Releases before 0.5.0 neither write nor read it.
	Lease time.Duration `json:"lease,omitempty"`
}

// Leader returns the scheduler group's leader as this member last saw it; false if it knows of none.
func (n *Member) Leader() (MemberInfo, bool) {
	if m := n.leader.Load(); m != nil {
		return *m, true
	}
	return MemberInfo{}, false
}

// Campaign blocks until this member leads, or ctx ends. Only the member whose etcd leads its group campaigns,
// so that the leader's writes take one round trip, and a member that is partitioned away does not try.
//
// election.Candidate decides what to do with the leader key.
func (n *Member) Campaign(ctx context.Context) (*Leadership, error) {
	if err := n.awaitSecondVoter(ctx); err != nil {
		return nil, err
	}
	for {
		l, err := n.tryCampaign(ctx)
		if err != nil && ctx.Err() == nil {
			n.cfg.Logger.Warn("campaign for leadership failed; it will be tried again", zap.Error(err))
		}
		if l != nil {
			return l, nil
		}
		if err := n.pause(ctx); err != nil {
			return nil, err
		}
	}
}

// pause waits until it is time to read the leader key again.
func (n *Member) pause(ctx context.Context) error {
	every, moved := campaignEvery, n.moved
	if n.cfg.Monotonic().Sub(n.elected) < settling || (moved != nil && isClosed(moved)) {
		every, moved = campaignSoon, nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-moved:
	case <-time.After(every):
	}
	return nil
}

func (n *Member) tryCampaign(ctx context.Context) (*Leadership, error) {
	ctx, cancel := context.WithTimeout(ctx, electionCallBy)
	defer cancel()
	key := n.key(leaderKey)
	res, err := n.client.Get(ctx, key, clientv3.WithSerializable())
	if err != nil {
		return nil, errors.Annotate(err, "read the leader key")
	}
	var look election.Look
	var other *MemberInfo
	if len(res.Kvs) > 0 {
		var holder leaderRecord
		if err := json.Unmarshal(res.Kvs[0].Value, &holder); err != nil {
			return nil, errors.Annotate(err, "decode the leader key")
		}
		look = election.Look{
			Held: true, Revision: res.Kvs[0].CreateRevision, Own: holder.ID == n.self.ID,
			Stranger: !n.isMember(holder.ID), Lease: holder.Lease,
		}
		if !look.Own {
			other = &holder.MemberInfo
		}
	}
	n.leader.Store(other)
	switch n.candidate.Decide(n.seeEtcd(look)) {
	case election.Take:
		return n.takeLead(ctx)
	case election.Wait:
		return nil, nil
	}
	n.leader.Store(nil)
	_, err = n.client.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(key), "=", res.Kvs[0].ModRevision)).
		Then(clientv3.OpDelete(key)).
		Commit()
	return nil, errors.Annotate(err, "delete the leader key of an earlier term")
}

// seeEtcd adds the state of etcd's leadership to a look.
func (n *Member) seeEtcd(l election.Look) election.Look {
	l.Moved = n.moved != nil && isClosed(n.moved)
	n.moved = n.etcd.Server.LeaderChangedNotify()
	l.LeadsEtcd = n.leadsEtcd()
	l.Now = n.cfg.Monotonic()
	if l.Moved {
		n.elected = l.Now
	}
	return l
}

// leadsEtcd reports whether this member's etcd leads as far as it knows; the group may already have elected
// another one.
func (n *Member) leadsEtcd() bool { return uint64(n.etcd.Server.Leader()) == n.self.ID }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// takeLead creates the leader key with a new lease; it returns nil if another member was faster.
func (n *Member) takeLead(ctx context.Context) (*Leadership, error) {
	began := n.cfg.Monotonic()
	lease, err := n.client.Grant(ctx, int64(math.Ceil(election.KeyTTL(n.cfg.Lease).Seconds())))
	if err != nil {
		return nil, errors.Annotate(err, "grant a lease")
	}
	value, err := json.Marshal(leaderRecord{n.self, n.cfg.Lease})
	if err != nil {
		return nil, errors.Trace(err)
	}
	key, moved := n.key(leaderKey), n.etcd.Server.LeaderChangedNotify()
	res, err := n.client.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, string(value), clientv3.WithLease(lease.ID))).
		Commit()
	if err != nil || !res.Succeeded {
		// The lease would expire anyway; revoking it lets another member lead sooner.
		_, _ = n.client.Revoke(ctx, lease.ID)
		return nil, errors.Annotate(err, "create the leader key")
	}
	n.leader.Store(&n.self)
	return newLeadership(n, lease.ID, res.Header.Revision, began, moved), nil
}
