package node

import (
	"sync"
	"time"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/proto/registration"
)

// throttled counts, by keyspace, the requests that a rate limit has refused since the last store heartbeat.
type throttled struct {
	mu     sync.Mutex
	counts map[string]uint64
	since  time.Duration
}

func (t *throttled) add(keyspace string, limit commands.Limit) {
	if limit == commands.LimitSpace || limit == commands.LimitRegions {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = make(map[string]uint64)
	}
	t.counts[keyspace]++
}

// take returns the refusals since its previous call.
func (t *throttled) take(now time.Duration) (r registration.Refusals) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all, most uint64
	for keyspace, n := range t.counts { // order-free: the name decides a tie
		all += n
		if n > most || n == most && keyspace < r.Keyspace {
			most, r.Keyspace = n, keyspace
		}
	}
	r.PerSecond = uint64(float64(all) / max(now-t.since, time.Second).Seconds())
	t.counts, t.since = nil, now
	return r
}
