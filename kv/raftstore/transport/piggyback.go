package transport

import (
	"sync"
	"time"
)

// Heartbeats ride in the frames of other messages (piggybacking).
//
// A store sends heartbeats and liveness messages to each of its neighbours several times a second, so their
// cost grows with the cluster, and not with the load. Under a small quota they can cause a third of all
// frames, or more. So they may wait in the queue until another message causes a frame, for at
// most Options.HeartbeatDelay. If that time passes, later heartbeats leave at once, until there are other
// messages again.
//
// To raft this is only a slower link: all messages keep their order.

// piggyback decides whether the heartbeats in a queue wait. It is safe for concurrent use.
type piggyback struct {
	queue *queue

	mu sync.Mutex
	// expected is true if another message has been queued since a wait has last reached its limit.
	expected bool
	// limit ends the wait of the oldest heartbeat. It is nil if none waits.
	limit *time.Timer
}

// delays is called after a message has been queued. It reports whether the message waits for a later one.
// Otherwise the caller must wake the queue's reader.
func (p *piggyback) delays(isHeartbeat bool, maxDelay time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case !isHeartbeat:
		p.expected = true
		p.stopLimit()
	case p.expected && p.limit == nil:
		p.limit = time.AfterFunc(maxDelay, p.expire)
	}
	return p.limit != nil
}

func (p *piggyback) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expected = false
	p.stopLimit()
	p.queue.wakeUp()
}

func (p *piggyback) stopLimit() {
	if p.limit != nil {
		p.limit.Stop()
		p.limit = nil
	}
}
