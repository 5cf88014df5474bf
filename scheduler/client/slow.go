package client

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/internal/wait"
)

// A short timeout would also find the successor of a leader that hangs, but it would fail every call to a
// leader that is busy or far away. So a slow attempt continues, and the client meanwhile asks the other
// members. It believes only a member that names itself: a follower that is cut off from its group may name a
// former leader for any time.

// beginAttempt returns the context for one attempt at a leader. The caller calls end after the attempt.
func (c *Client) beginAttempt(ctx context.Context, l *leader) (_ context.Context, end func()) {
	ctx, cancel := context.WithTimeout(ctx, attemptBy)
	unbind := context.AfterFunc(l.ctx, cancel)
	slow := time.AfterFunc(slowAfter, func() { c.countSlow(l, +1) })
	return ctx, func() {
		if !slow.Stop() {
			c.countSlow(l, -1)
		}
		unbind()
		cancel()
	}
}

// countSlow records the begin or the end of a slow attempt, in either order. All slow attempts share the
// requests to the other members.
func (c *Client) countSlow(l *leader, change int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l.slow += change
	switch {
	case l.slow <= 0 && l.stopAsking != nil:
		l.stopAsking()
		l.stopAsking = nil
	case l.slow > 0 && l.stopAsking == nil && l.ctx.Err() == nil:
		var ctx context.Context
		ctx, l.stopAsking = context.WithCancel(l.ctx)
		for _, addr := range c.members.All() {
			if addr != l.addr {
				c.running.Go(func() { c.awaitSuccessor(ctx, l, addr) })
			}
		}
	}
}

// awaitSuccessor asks a member until it says that it leads in place of l, or until ctx ends.
func (c *Client) awaitSuccessor(ctx context.Context, l *leader, addr string) {
	for {
		if named, _ := c.leaderIn(c.askMember(ctx, addr, c.header())); named == addr { // an error names nobody
			break
		}
		if !wait.Sleep(ctx, askEvery) {
			return
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader == l {
		c.follow(addr)
	}
}
