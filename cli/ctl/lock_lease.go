package ctl

import (
	"context"
	"sync"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// lockLease is a lease of `shoal ctl lock`, which is renewed until it is released.
type lockLease struct {
	client       *kvclient.Client
	id           lease.ID
	ttl, timeout time.Duration
	// alive ends when the release begins.
	alive   context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu sync.Mutex
	// renewed is when the last acknowledged renewal was sent. The lease lasts for its TTL from then on.
	renewed time.Time
	// failure is the error of the last renewal, or nil. lost is set once the lease or its lock is gone.
	failure, lost error
}

// grantLockLease makes a lease, and begins to renew it. timeout limits each request.
func grantLockLease(ctx context.Context, c *kvclient.Client, ttl, timeout time.Duration) (*lockLease, error) {
	l := &lockLease{client: c, ttl: ttl, timeout: timeout, renewed: time.Now()}
	granted, err := c.Grant(ctx, ttl)
	if err != nil {
		return nil, err
	}
	l.id = granted.ID
	l.alive, l.stop = context.WithCancel(context.WithoutCancel(ctx))
	l.running.Go(l.keepAlive)
	return l, nil
}

// keepAlive renews the lease until it is released, or has ended.
func (l *lockLease) keepAlive() {
	every := l.ttl / 5
	timeout := min(max(every, time.Second), l.timeout)
	l.lose(l.client.KeepAlive(l.alive, l.id, l.renewed, every, timeout, func(sent time.Time, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.failure = err
		if err == nil {
			l.renewed = sent
		}
	}))
}

// lose records that the lock is lost. The first cause that is not nil remains.
func (l *lockLease) lose(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lost == nil {
		l.lost = cause
	}
}

// state implements guard.Job.Lease.
func (l *lockLease) state() (renewed time.Time, lost bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.renewed, l.lost != nil
}

// whyLost explains the loss of the lock.
func (l *lockLease) whyLost() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.lost != nil:
		return l.lost
	case l.failure != nil:
		return l.failure
	}
	return errors.New("no renewal was answered in time")
}

var errLockChanged = errors.NewNoStackError("its lease has ended, or somebody has deleted or written its key")

// watchLock begins to check a lock until the lease is released.
func (l *lockLease) watchLock(lock kvclient.Row) {
	l.running.Go(func() {
		if l.client.AwaitLockLoss(l.alive, lock.Key, kvclient.TimestampOf(lock.Version)) {
			l.lose(errLockChanged)
		}
	})
}

// checkLock records the loss of a lock whose key has another version. Its error is that of the read.
func (l *lockLease) checkLock(ctx context.Context, lock kvclient.Row) error {
	ctx, cancel := context.WithTimeout(ctx, min(l.timeout, l.ttl))
	defer cancel()
	lost, err := l.client.IsLockLost(ctx, lock.Key, kvclient.TimestampOf(lock.Version))
	if lost {
		l.lose(errLockChanged)
	}
	return err
}

// release ends the renewals, and revokes the lease.
func (l *lockLease) release() error {
	l.stop()
	l.running.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.alive), min(l.timeout, l.ttl))
	defer cancel()
	if err := l.client.Revoke(ctx, l.id); errcode.Of(err) != errcode.NotFound {
		return err
	}
	return nil
}
