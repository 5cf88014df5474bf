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

const resignBy = time.Second

// Leadership is one term of this member as the leader. Once lost, it never comes back.
type Leadership struct {
	node     *Member
	lease    clientv3.LeaseID
	revision int64           // the leader key's create revision, which guarded writes compare
	moved    <-chan struct{} // closed at the first election of etcd in this term
	end      atomic.Pointer[leaseEnd]
	ctx      context.Context // ends with the leadership
	cancel   context.CancelFunc
	// writes is the context of the term's writes. Resign ends it.
	writes    context.Context
	endWrites context.CancelFunc
	loseOnce  sync.Once
	renewing  chan struct{} // closed after the renewing goroutine has ended
}

// leaseEnd is one end of the lease. extended is closed when a renewal has replaced it.
type leaseEnd struct {
	at       time.Time
	extended chan struct{}
}

// newLeadership starts renewing the lease. began is a time before the lease was requested, and moved reports
// each election of etcd since before the leader key was created.
func newLeadership(n *Member, lease clientv3.LeaseID, revision int64, began time.Time,
	moved <-chan struct{},
) *Leadership {
	l := &Leadership{node: n, lease: lease, revision: revision, moved: moved, renewing: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.writes, l.endWrites = context.WithCancel(context.Background())
	l.end.Store(&leaseEnd{election.Begun(began, n.cfg.Lease), make(chan struct{})})
	go func() {
		defer close(l.renewing)
		l.renew()
	}()
	return l
}

// End returns the time of the monotonic clock until which no other member can lead. It is zero once the
// leadership is lost.
func (l *Leadership) End() time.Time { return l.end.Load().at }

// AwaitEnd returns End as soon as it is after now, or the leadership is lost. So it waits only while the
// lease has lapsed.
func (l *Leadership) AwaitEnd(now time.Time) time.Time {
	for {
		end := l.end.Load()
		if !election.Lapsed(end.at, now) {
			return end.at
		}
		select {
		case <-end.extended:
		case <-l.Lost():
		}
	}
}

// Confirm reports whether this member leads at the time of the call. It waits like AwaitEnd.
func (l *Leadership) Confirm() bool {
	now := l.node.cfg.Monotonic()
	return now.Before(l.AwaitEnd(now))
}

// Lost returns a channel that is closed when the leadership ends.
func (l *Leadership) Lost() <-chan struct{} { return l.ctx.Done() }

// Store returns the durable data. Its writes succeed only while this term leads.
func (l *Leadership) Store() *Store { return &Store{leadership: l} }

// Resign gives up the leadership at once, so that another member need not wait until the lease expires. It
// waits for the end of the renewing goroutine.
//
// Writes that have no result by then fail as undetermined. etcd never answers a write that a deposed leader
// has proposed, and a member cannot campaign again while its term waits for that write's timeout.
func (l *Leadership) Resign() {
	defer l.endWrites()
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
		l.end.Store(&leaseEnd{})
		l.node.leader.CompareAndSwap(&l.node.self, nil)
		l.cancel()
		l.node.cfg.Logger.Info("leadership is over", zap.String("reason", why))
		if l.node.cfg.Watch.Lost != nil {
			l.node.cfg.Watch.Lost(why)
		}
	})
}

func (l *Leadership) isLost() bool { return l.ctx.Err() != nil }

// extend sets the end to one lease after asked, which is a time before the renewal was sent.
func (l *Leadership) extend(asked time.Time) {
	old := l.end.Load()
	end := &leaseEnd{election.Extended(old.at, asked, l.node.cfg.Lease), make(chan struct{})}
	if !old.at.IsZero() && l.end.CompareAndSwap(old, end) { // unless the leadership was lost in the meantime
		close(old.extended)
	}
}

// renew keeps the lease alive until the leadership is lost. Possible reasons: the lease stays lapsed, the
// leader key was deleted, or another member leads etcd.
func (l *Leadership) renew() {
	lease := l.node.cfg.Lease
	tick := time.NewTicker(lease / election.RenewalsPerLease)
	defer tick.Stop()
	for {
		select {
		case <-l.Lost():
			return
		case <-l.moved:
		case <-tick.C:
		}
		asked := l.node.cfg.Monotonic()
		ctx, cancel := context.WithTimeout(l.ctx, election.KeyTTL(lease))
		err := l.renewOnce(ctx)
		cancel()
		if l.isLost() {
			return
		}
		if l.node.cfg.Watch.Renewed != nil {
			l.node.cfg.Watch.Renewed(l.node.cfg.Monotonic().Sub(asked), err)
		}
		if err == nil {
			l.extend(asked)
		} else {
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
	for r := (election.Renewal{}); ; {
		r.Deposed = isClosed(l.moved) || !l.node.leadsEtcd()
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
