package gateway

import (
	"cmp"
	"maps"
	"net"
	"sync"

	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/internal/errcode"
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

// leaseRate is the least number of renewals and revocations a second that a rate limit leaves to a caller.
const leaseRate = 500

// allowances are separate limits for the calls that keep leases and locks. Without them, a batch job could
// use up the limits of its name or address, and all programs that share these would lose their locks. A call
// that exceeds its allowance uses the ordinary limits.
type allowances struct {
	// leases is for renewals and revocations. releases is for deletes with If-Match, which may release a lock
	// but may also be a batch job.
	leases, releases *limits
}

func newAllowances(perSecond int) allowances {
	a := allowances{leases: newLimits(0), releases: newLimits(perSecond)}
	if perSecond > 0 {
		a.leases = newLimits(max(perSecond, leaseRate))
	}
	return a
}

// allowance returns the allowance that the call may use, or nil.
func (c *call) allowance() *limits {
	switch {
	case c.route == "POST leases/{id}/renew" || c.route == "DELETE leases/{id}":
		return c.gateway.allowances.leases
	case c.route == "DELETE keys" && c.r.Header["If-Match"] != nil:
		return c.gateway.allowances.releases
	}
	return nil
}

// usage is a share of the limits.
type usage struct{ requests, bytes, watchers int }

func (u usage) plus(o usage) usage {
	return usage{u.requests + o.requests, u.bytes + o.bytes, u.watchers + o.watchers}
}

func (u usage) minus(o usage) usage { return u.plus(usage{-o.requests, -o.bytes, -o.watchers}) }

// limits divides the gateway among its callers. A caller is a name, or without TLS an address.
type limits struct {
	rate int

	mu      sync.Mutex
	all     usage
	callers map[string]*account
}

// account is what one caller uses.
type account struct {
	usage
	bucket *rate.Limiter
}

func newLimits(perSecond int) *limits {
	return &limits{rate: perSecond, callers: make(map[string]*account)}
}

func busy(format string, args ...any) error {
	return errcode.Errorf(errcode.Throttled, "this gateway has reached its limit of "+format+": try again later", args...)
}

// take adds to the usage of a caller, unless that exceeds a limit. It never waits. A negative usage
// releases a share, which always succeeds.
func (l *limits) take(caller string, u usage) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.callers[caller]
	if a == nil {
		a = &account{bucket: rate.NewLimiter(rate.Limit(l.rate), l.rate)}
		l.callers[caller] = a
	}
	all, own := l.all.plus(u), a.plus(u)
	switch {
	case all.requests > maxRequests || own.requests > maxRequests/2:
		return busy("%d requests in progress, or %d for one caller", maxRequests, maxRequests/2)
	case all.bytes > maxBytes || own.bytes > maxBytes/2:
		return busy("%d MiB of bodies and answers, or %d MiB for one caller", maxBytes>>20, maxBytes/2>>20)
	case all.watchers > maxWatchers || own.watchers > ownWatchers:
		return busy("%d watchers, or %d for one caller", maxWatchers, ownWatchers)
	case u.requests+u.watchers > 0 && l.rate > 0 && !a.bucket.Allow():
		return busy("%d requests a second for one caller (rate-limit)", l.rate)
	}
	l.all, a.usage = all, own
	return nil
}

// forgetIdle drops the accounts that have no usage and a full bucket.
func (l *limits) forgetIdle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.callers, func(_ string, a *account) bool {
		return a.usage == usage{} && a.bucket.Tokens() >= float64(l.rate)
	})
}

func (l *limits) watchers() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.watchers
}

// use replaces the call's share of the limits.
func (c *call) use(u usage) error {
	if u == c.usage {
		return nil
	}
	err := cmp.Or(c.limits, c.gateway.limits).take(c.caller, u.minus(c.usage))
	if err == nil {
		c.usage = u
	}
	return err
}

// enter takes the share of a request, or of a watcher. A second attempt of a call takes nothing more.
func (c *call) enter() error {
	if c.caller == "" {
		address, _, _ := net.SplitHostPort(c.r.RemoteAddr) // it is a TCP address
		c.caller = cmp.Or(c.name, address)
	}
	if own := c.allowance(); own != nil && c.usage == (usage{}) {
		c.limits = own
		if err := c.use(usage{requests: 1}); err != nil {
			c.limits = nil
		}
	}
	switch {
	case !c.waits():
		return c.use(usage{requests: 1, bytes: c.usage.bytes})
	case c.gateway.draining.Err() != nil:
		return errStopping
	}
	return c.use(usage{watchers: 1})
}

// hold counts the memory of the call's body and of an answer of this size, in place of an earlier answer.
func (c *call) hold(answer int) error {
	u := c.usage
	u.bytes = max(0, c.bodySize+answer-freeBytes)
	return c.use(u)
}
