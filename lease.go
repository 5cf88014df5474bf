package shoal

import (
	"context"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/waitline"
)

// Lease keeps keys and locks for as long as its program lives. It renews itself. When the renewals stop for
// its TTL, or at [Lease.Revoke], the cluster deletes its keys. It is safe for concurrent use.
type Lease struct {
	db  *DB
	id  lease.ID
	ttl time.Duration
	// life ends when the holder must assume that the lease has ended.
	life context.Context
	end  context.CancelCauseFunc
	// locks has a line for each key that a goroutine holds or is writing with this lease.
	locks waitline.Lines[string]
	// doubtful has the keys that the lease may hold after a Lock or an Unlock that has failed, each with
	// the *Lock of that call.
	doubtful sync.Map
}

// NewLease makes a lease. The TTL is whole seconds, from two seconds to a year. The lease survives an outage
// of two thirds of its TTL, so 30 seconds cover a store or a scheduler that hangs. ctx limits only this call.
func (db *DB) NewLease(ctx context.Context, ttl time.Duration) (*Lease, error) {
	if err := checkContext(ctx); err != nil {
		return nil, err
	}
	sent := time.Now()
	granted, err := db.kv.Grant(ctx, ttl)
	if errcode.Of(err) == errcode.Undetermined { // a lease without keys expires unnoticed
		err = errcode.Errorf(errcode.Unavailable, "no lease was made in time: %v", err)
	}
	if err != nil {
		return nil, db.public(ctx, err)
	}
	l := &Lease{db: db, id: granted.ID, ttl: ttl}
	l.life, l.end = context.WithCancelCause(db.life)
	if err := db.inBackground(func() { l.renew(sent) }); err != nil {
		return nil, err
	}
	return l, nil
}

// ID returns the lease's ID, as `shoal ctl lease` and the HTTP gateway show it.
func (l *Lease) ID() string { return l.id.String() }

// Done is closed when the lease has ended or may end at any moment: it was revoked, no renewal has succeeded
// for its TTL, or the DB is closed. The TTL counts from the moment at which the last successful renewal was
// sent, so Done is closed before the cluster lets the lease expire. The next renewal notices a revocation by
// others.
func (l *Lease) Done() <-chan struct{} { return l.life.Done() }

// Err returns nil until Done is closed, and then [ErrLeaseEnded] with the reason.
func (l *Lease) Err() error {
	cause := context.Cause(l.life)
	if cause == context.Canceled {
		return errorf(ErrLeaseEnded, "the lease is no longer renewed, because the DB is closed")
	}
	return cause
}

// Revoke ends the lease, and deletes its keys and locks. It succeeds if the lease had ended before. After an
// error the renewals have stopped too, so the lease expires.
func (l *Lease) Revoke(ctx context.Context) error {
	l.end(errorf(ErrLeaseEnded, "the lease was revoked"))
	if err := l.db.kv.Revoke(ctx, l.id); errcode.Of(err) != errcode.NotFound {
		return l.db.public(ctx, err)
	}
	return nil
}

const (
	// renewalsPerTTL is how often a lease is renewed within its TTL.
	renewalsPerTTL = 3
	// The holder gives up a driftShare-th of the TTL early, because its clock may be slower than the
	// scheduler's.
	driftShare = 100
)

// renew renews the lease until it ends. granted is the time before the request that made it. A timer ends the
// lease, because a renewal in doubt may outlast its context. So a renewal's own timeout is never reached.
func (l *Lease) renew(granted time.Time) {
	remaining := func(sent time.Time) time.Duration { return l.ttl - l.ttl/driftShare - time.Since(sent) }
	expiry := time.AfterFunc(remaining(granted), func() {
		l.end(errorf(ErrLeaseEnded, "no renewal of the lease has succeeded for its TTL of %v", l.ttl))
	})
	defer expiry.Stop()
	err := l.db.kv.KeepAlive(l.life, l.id, granted, l.ttl/renewalsPerTTL, 2*l.ttl, func(sent time.Time, err error) {
		if err == nil {
			expiry.Reset(remaining(sent))
		}
	})
	if err != nil {
		l.end(errorf(ErrLeaseEnded, "%v", err))
	}
}
