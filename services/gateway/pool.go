package gateway

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// pool lets calls share what is expensive to open: clients and feeds. It opens its members on demand, and
// closes only those that have no user.
type pool[M member] struct {
	gateway *Gateway
	// most limits the number of members. own limits the members in use that one caller has started. errLimit
	// is the error at either limit. Renewals and releases may exceed both limits by spare.
	most, own, spare int
	errLimit         error

	mu  sync.Mutex
	all []M
}

// member is a pointer to a struct that embeds membership.
type member interface {
	comparable
	inPool() *membership
	// run opens the member, closes its channel opened, and works until ctx ends.
	run(ctx context.Context, g *Gateway)
	// failure returns the error after which the member gets no new users, or nil.
	failure() error
}

// membership is a pool's state for one member.
type membership struct {
	// opened is closed when the member can be used, or has failed.
	opened chan struct{}
	stop   context.CancelFunc
	// The pool's mu guards these.
	starter   string
	users     int
	idleSince time.Time
}

func (m *membership) inPool() *membership { return m }

// use returns a member that fits, or starts a new one. The caller must leave it afterwards.
func (p *pool[M]) use(caller string, fits func(M) bool, create func() M) (M, error) {
	return p.useSpare(caller, 0, fits, create)
}

// useSpare is use for a caller that may exceed the limits by spare members.
func (p *pool[M]) useSpare(caller string, spare int, fits func(M) bool, create func() M) (none M, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	own, oldest := 0, none
	for _, m := range p.all {
		switch in := m.inPool(); {
		case fits(m) && m.failure() == nil:
			in.users++
			return m, nil
		case in.users > 0 && in.starter == caller:
			own++
		case in.users == 0 && isClosed(in.opened) && (oldest == none || in.idleSince.Before(oldest.inPool().idleSince)):
			oldest = m
		}
	}
	if len(p.all) >= p.most {
		p.close(func(m M) bool { return m == oldest })
	}
	if p.inUse() >= p.most+spare || len(p.all) >= p.most+p.spare || own >= p.own+spare {
		return none, p.errLimit
	}
	m := create()
	ctx, stop := context.WithCancel(p.gateway.alive)
	*m.inPool() = membership{opened: make(chan struct{}), stop: stop, starter: caller, users: 1}
	p.all = append(p.all, m)
	p.gateway.running.Go(func() { m.run(ctx, p.gateway) })
	return m, nil
}

// inUse counts the members that cannot be closed to make room. The caller holds mu.
func (p *pool[M]) inUse() (n int) {
	for _, m := range p.all {
		if in := m.inPool(); in.users > 0 || !isClosed(in.opened) {
			n++
		}
	}
	return n
}

// join is use for a call that waits until the member is open.
func (p *pool[M]) join(c *call, fits func(M) bool, create func() M) (none M, err error) {
	spare := 0
	if c.allowance() != nil {
		spare = p.spare
	}
	m, err := p.useSpare(c.caller, spare, fits, create)
	if err != nil {
		return none, err
	}
	if opened := m.inPool().opened; !isClosed(opened) { // most calls need no timer
		select {
		case <-opened:
		case <-c.limited().Done():
			p.leave(m)
			return none, errcode.Errorf(errcode.Unavailable, "the gateway is still connecting to the cluster: try again")
		}
	}
	if err := m.failure(); err != nil {
		p.leave(m)
		return none, err
	}
	return m, nil
}

// leave ends a use of a member, which may be nil.
func (p *pool[M]) leave(m M) {
	var none M
	if m == none {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	m.inPool().users--
	m.inPool().idleSince = time.Now()
	if m.failure() != nil {
		p.close(func(other M) bool { return other == m })
	}
}

// closeIdle closes the members that have had no user since a time, and those that have failed.
func (p *pool[M]) closeIdle(since time.Time) {
	p.closeUnused(func(m M) bool { return m.inPool().idleSince.Before(since) })
}

// closeUnused closes the selected members and those that have failed, unless they have users.
func (p *pool[M]) closeUnused(selected func(M) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.close(func(m M) bool { return selected(m) || m.failure() != nil })
}

// close closes the selected members, unless they have users. The caller holds mu.
func (p *pool[M]) close(selected func(M) bool) {
	p.all = slices.DeleteFunc(p.all, func(m M) bool {
		closes := m.inPool().users == 0 && selected(m)
		if closes {
			m.inPool().stop()
		}
		return closes
	})
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
