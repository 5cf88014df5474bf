package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

// revocationsEvery is the interval at which a member looks for newly revoked keys.
const revocationsEvery = time.Second

// revocations passes the revoked keys from a member's own etcd to its connections. So they hold on members
// that do not lead, and after a restart also before the member has reached its group.
type revocations struct {
	security rpc.Security
	// fingerprint is that of the table whose keys are in force.
	fingerprint atomic.Pointer[string]
	stop        context.CancelFunc // nil before follow
	following   sync.WaitGroup
}

// follow applies the saved revocations, and then their changes until close.
func (r *revocations) follow(read meta.LocalReader) {
	if !r.security.Enabled() {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.apply(ctx, read)
	r.following.Go(func() {
		tick := time.NewTicker(revocationsEvery)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				r.apply(ctx, read)
			}
		}
	})
}

// apply keeps the earlier keys if the table cannot be read. The member then stays unconfirmed.
func (r *revocations) apply(ctx context.Context, read meta.LocalReader) {
	table, err := readTable(ctx, read)
	if fingerprint := table.Fingerprint(); err == nil && fingerprint != r.confirmed() {
		r.security.Revoke(table.RevokedKeys)
		r.fingerprint.Store(&fingerprint)
	}
}

// confirmed returns the fingerprint of the table whose keys are in force; "" if there is none.
func (r *revocations) confirmed() string {
	if f := r.fingerprint.Load(); f != nil {
		return *f
	}
	return ""
}

func (r *revocations) close() {
	if r.stop != nil {
		r.stop()
		r.following.Wait()
	}
}
