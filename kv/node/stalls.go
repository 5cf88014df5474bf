package node

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
)

// A store that hangs for seconds loses its leaderships, and looks healthy a moment later. If it got the
// leaderships back, the clients of these regions would wait again at each stall. So the store counts its
// stalls for the scheduler. A count in the scheduler would miss the stalls between two heartbeats, and be
// lost in a failover.

const (
	// stallCheckEvery is the interval of the checks. If one is late by longPause, the process did not run.
	stallCheckEvery = 500 * time.Millisecond
	longPause       = 1500 * time.Millisecond
	// stallsCountFor is the time without a stall after which the count begins again.
	stallsCountFor = 15 * time.Minute
)

// stallCounter counts the recent stalls of a store. Its methods are safe for concurrent use.
type stallCounter struct {
	mu    sync.Mutex
	count int
	// checked is the time of the last check, and last that of the last check that found a stall.
	checked, last time.Time
}

// check reports whether a new stall has occurred since the last check. hangs is true if a worker hangs now.
func (s *stallCounter) check(now time.Time, hangs bool) (isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.checked
	s.checked = now
	if now.Sub(s.last) > stallsCountFor {
		s.count = 0
	}
	paused := !before.IsZero() && now.Sub(before) >= stallCheckEvery+longPause
	if !hangs && !paused {
		return false
	}
	isNew = paused || s.count == 0 || s.last.Before(before)
	s.last = now
	if isNew {
		s.count++
	}
	return isNew
}

// recent returns the number of recent stalls, and the time since the last one.
func (s *stallCounter) recent() (count int, since time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count == 0 {
		return 0, 0
	}
	return s.count, s.checked.Sub(s.last)
}

// watchStalls reports each stall to the scheduler at once, before the store can get its leaderships back.
func (n *Node) watchStalls(ctx context.Context) {
	for wait.Sleep(ctx, stallCheckEvery) {
		isNew := n.meters.stalls.check(time.Now(), n.store.Stalled())
		if isNew {
			count, _ := n.meters.stalls.recent()
			n.logger.Warn("the store has stalled: its process did not run, or its disk did not answer",
				zap.Int("recent stalls", count))
			n.store.RequestHeartbeat()
		}
	}
}
