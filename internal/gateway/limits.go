package gateway

import (
	"maps"
	"sync"

	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/internal/gateway/kvclient"
)

// The limits of all calls in progress. One caller gets half of the requests and of the bytes.
const (
	maxRequests = 1024
	// maxBytes limits bodies and answers. The first freeBytes of each call do not count, so that large requests
	// cannot shut out small ones.
	maxBytes, freeBytes = 256 << 20, 64 << 10
	// maxWatchers limits streams and long polls, which do not count as requests. One caller gets most of
	// them, as of the feeds, because it may be a proxy for many browsers.
	maxWatchers, ownWatchers = 12_000, 10_000
)

// usage is a share of the limits.
type usage struct{ requests, bytes, watchers int }

func (u usage) plus(o usage) usage {
	return usage{u.requests + o.requests, u.bytes + o.bytes, u.watchers + o.watchers}
}

// limits divides the gateway among its callers. A caller is a name, or without TLS an address.
type limits struct {
	rate int

	mu      sync.Mutex
	all     usage
	callers map[string]usage
	buckets map[string]*rate.Limiter
}

func newLimits(perSecond int) *limits {
	return &limits{rate: perSecond, callers: make(map[string]usage), buckets: make(map[string]*rate.Limiter)}
}

func busy(format string, args ...any) error {
	return kvclient.Errorf(kvclient.Busy, "this gateway has reached its limit of "+format+": try again later", args...)
}

// take adds to the usage of a caller, unless that exceeds a limit. It never waits.
func (l *limits) take(caller string, u usage) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, own := l.all.plus(u), l.callers[caller].plus(u)
	switch {
	case all.requests > maxRequests || own.requests > maxRequests/2:
		return busy("%d requests in progress, or %d for one caller", maxRequests, maxRequests/2)
	case all.bytes > maxBytes || own.bytes > maxBytes/2:
		return busy("%d MiB of bodies and answers, or %d MiB for one caller", maxBytes>>20, maxBytes/2>>20)
	case all.watchers > maxWatchers || own.watchers > ownWatchers:
		return busy("%d watchers, or %d for one caller", maxWatchers, ownWatchers)
	case u.requests+u.watchers > 0 && !l.allow(caller):
		return busy("%d requests a second for one caller (rate-limit)", l.rate)
	}
	l.all, l.callers[caller] = all, own
	return nil
}

// allow counts a request in the caller's rate. The caller of allow holds mu.
func (l *limits) allow(caller string) bool {
	if l.rate == 0 {
		return true
	}
	if l.buckets[caller] == nil {
		l.buckets[caller] = rate.NewLimiter(rate.Limit(l.rate), l.rate)
	}
	return l.buckets[caller].Allow()
}

func (l *limits) release(caller string, u usage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	u = usage{-u.requests, -u.bytes, -u.watchers}
	l.all, l.callers[caller] = l.all.plus(u), l.callers[caller].plus(u)
	if l.callers[caller] == (usage{}) {
		delete(l.callers, caller)
	}
}

// forgetIdle drops the buckets that equal new ones.
func (l *limits) forgetIdle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.buckets, func(_ string, b *rate.Limiter) bool { return b.Tokens() >= float64(l.rate) })
}

func (l *limits) watchers() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.watchers
}

// hold counts the memory of the call's body and of an answer of this size, in place of an earlier answer.
func (c *call) hold(answer int) error {
	more := usage{bytes: max(0, c.bodySize+answer-freeBytes) - c.usage.bytes}
	if more.bytes == 0 {
		return nil
	}
	err := c.gateway.limits.take(c.caller, more)
	if err == nil {
		c.usage = c.usage.plus(more)
	}
	return err
}

// holdRows is hold for an answer with rows.
func (c *call) holdRows(rows ...kvclient.Row) error {
	size := 0
	for _, r := range rows {
		size += len(r.Key) + len(r.Value) + rowCost
	}
	return c.hold(size)
}

// rowCost is the memory of a row beside its key and value.
const rowCost = 128
