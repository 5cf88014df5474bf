package meta

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/election"
)

const (
	renewalsPerLease = 6
	resignBy         = time.Second
)

// Leadership is one term of this member as the leader. Once lost, it never comes back.
type Leadership struct {
	node     *Member
	lease    clientv3.LeaseID
	revision int64 // the leader key's create revision, which guarded writes compare
	end      atomic.Pointer[time.Time]
	lost     chan struct{}
	loseOnce sync.Once
	renewing chan struct{} // closed after the renewing goroutine has ended
}

// newLeadership starts renewing the lease; began is a time before the lease was requested.
func newLeadership(n *Member, lease clientv3.LeaseID, revision int64, began time.Time) *Leadership {
	l := &Leadership{
		node: n, lease: lease, revision: revision,
		lost: make(chan struct{}), renewing: make(chan struct{}),
	}
	end := election.Begun(began, n.cfg.Lease)
	l.end.Store(&end)
	go func() {
		defer close(l.renewing)
		l.renew()
	}()
	return l
}

// End returns the time of the monotonic clock until which no other member can lead. It is in the past once
// the leadership is lost.
func (l *Leadership) End() time.Time { return *l.end.Load() }

// Holds reports whether this member leads now.
func (l *Leadership) Holds() bool { return l.node.cfg.Monotonic().Before(l.End()) }

// Lost returns a channel that is closed when the leadership ends.
func (l *Leadership) Lost() <-chan struct{} { return l.lost }

// Store returns the durable data. Its writes succeed only while this term leads.
func (l *Leadership) Store() *Store { return &Store{leadership: l} }

// Resign gives up the leadership at once, so that another member need not wait until the lease expires. It
// waits for the end of the renewing goroutine.
func (l *Leadership) Resign() {
	l.lose("resigned")
	<-l.renewing
	ctx, cancel := context.WithTimeout(context.Background(), resignBy)
	defer cancel()
	if _, err := l.node.client.Revoke(ctx, l.lease); err != nil {
		l.node.cfg.Logger.Info("the leader's lease was not revoked; it will run out", zap.Error(err))
	}
}

func (l *Leadership) lose(why string) {
	l.loseOnce.Do(func() {
		l.end.Store(&time.Time{})
		l.node.leader.CompareAndSwap(&l.node.self, nil)
		close(l.lost)
		l.node.cfg.Logger.Info("leadership is over", zap.String("reason", why))
		if l.node.cfg.Watch.Lost != nil {
			l.node.cfg.Watch.Lost(why)
		}
	})
}

func (l *Leadership) isLost() bool { return isClosed(l.lost) }

// extend sets the end to one lease after asked, which is a time before the renewal was sent.
func (l *Leadership) extend(asked time.Time) {
	old := l.end.Load()
	end := election.Extended(*old, asked, l.node.cfg.Lease)
	l.end.CompareAndSwap(old, &end) // unless the leadership was lost in the meantime
}

// renew keeps the lease alive until the leadership is lost. Possible reasons: the lease stays expired, the
// leader key was deleted, or another member leads etcd.
func (l *Leadership) renew() {
	lease := l.node.cfg.Lease
	tick := time.NewTicker(lease / renewalsPerLease)
	defer tick.Stop()
	for {
		moved := l.node.etcd.Server.LeaderChangedNotify()
		select {
		case <-l.lost:
			return
		case <-moved:
		case <-tick.C:
		}
		asked := l.node.cfg.Monotonic()
		ctx, cancel := context.WithTimeout(context.Background(), lease/2)
		err := l.renewOnce(ctx)
		cancel()
		if l.node.cfg.Watch.Renewed != nil {
			l.node.cfg.Watch.Renewed(l.node.cfg.Monotonic().Sub(asked), err)
		}
		switch {
		case l.isLost():
			return
		case err == nil:
			l.extend(asked)
		default:
			l.node.cfg.Logger.Warn("the leader's lease was not renewed", zap.Error(err))
		}
		if election.Abandoned(l.End(), l.node.cfg.Monotonic()) {
			l.lose("the lease ran out")
			return
		}
	}
}

// renewOnce performs the steps of one renewal.
func (l *Leadership) renewOnce(ctx context.Context) error {
	moved := l.node.etcd.Server.LeaderChangedNotify()
	for r := (election.Renewal{}); ; {
		r.Deposed = isClosed(moved) || !l.node.leadsEtcd()
		switch step, why := r.Next(); step {
		case election.ReadKey:
			res, err := l.node.client.Get(ctx, l.node.key(leaderKey))
			if err != nil {
				return errors.Annotate(err, "read the leader key")
			}
			r.Read, r.Own = true, len(res.Kvs) > 0 && res.Kvs[0].CreateRevision == l.revision
		case election.KeepAlive:
			alive, err := l.node.client.KeepAliveOnce(ctx, l.lease)
			if err != nil {
				return errors.Annotate(err, "renew the lease")
			}
			if alive.TTL <= 0 {
				return errors.New("the lease is gone")
			}
			r.Renewed = true
		case election.Extend:
			return nil
		default:
			l.lose(why)
			return ErrNotLeader
		}
	}
}
