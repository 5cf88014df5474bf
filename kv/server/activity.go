package server

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
)

// quickRejection is the time within which a request that ends with a region error counts only as retried.
// During a transfer of the leadership, the two stores name each other as the leader, and clients go back and
// forth without a pause: 200 writes a second become thousands of attempts, which would inflate the rate and
// hide the latency of the real ones. A slower rejection counts as a request, because its client has waited.
const quickRejection = 100 * time.Millisecond

// Activity returns the server's part of what a store reports for the scheduler's history.
func (s *Server) Activity() registration.Activity {
	m := s.metrics
	a := registration.Activity{
		Retried:   m.retried.Load(),
		Conflicts: m.conflicts.prewrite.Load() + m.conflicts.lock.Load() + m.conflicts.deadlock.Load(),
		Contended: s.contention.take(),
	}
	used := s.lastUsage.until(s.Usage())
	a.Clients, a.Prefixes = busiestClients(used), busiestPrefixes(used)
	a.Slow, a.Uptime = s.slow.latest.list()
	for of := range methods {
		a.Failed += m.failures[of].Load()
		if method(of) == kvQueue { // it waits for another program, so its time is no latency of the store
			continue
		}
		sum := &a.Reads
		if methods[of].writes {
			sum = &a.Writes
		}
		for i := range m.durations[of].counts {
			bounced := m.bounced[of].counts[i].Load() // first, because done adds to it last
			sum[i] += m.durations[of].counts[i].Load() - bounced
		}
	}
	return a
}

// lastUsage is the usage at the previous heartbeat.
type lastUsage struct {
	mu      sync.Mutex
	seconds float64
	totals  map[usage.Client]usage.Amount
}

// until returns the usage between the previous report and this one, and remembers this one.
func (l *lastUsage) until(r usage.Report) usage.Interval {
	l.mu.Lock()
	defer l.mu.Unlock()
	used := usage.Interval{Seconds: r.Seconds - l.seconds}
	if used.Seconds <= 0 {
		return usage.Interval{}
	}
	totals := make(map[usage.Client]usage.Amount, len(r.Clients))
	for _, c := range r.Clients {
		totals[c.Client] = c.Amount
		if c.Amount = c.Since(l.totals[c.Client]); c.Amount != (usage.Amount{}) {
			used.Clients = append(used.Clients, c)
		}
	}
	used.Samples = slices.DeleteFunc(r.Samples, func(s usage.Sample) bool { return s.Seconds <= l.seconds })
	l.seconds, l.totals = r.Seconds, totals
	return used
}

// busiestClients returns the clients with the most load, the busiest first.
func busiestClients(used usage.Interval) (list []registration.ClientRate) {
	for _, c := range used.Clients {
		list = append(list, registration.ClientRate{Client: c.Client, Rates: registration.RatesOf(c.Amount, used.Seconds)})
	}
	slices.SortStableFunc(list, func(a, b registration.ClientRate) int { return cmp.Compare(b.Processors, a.Processors) })
	return list[:min(len(list), registration.MaxClients)]
}

func busiestPrefixes(used usage.Interval) []registration.PrefixRate {
	var all []registration.PrefixRate
	usage.EachPrefix([]usage.Interval{used}, func(s usage.Sample, seconds float64) {
		rates := registration.RatesOf(s.Amount, seconds)
		all = append(all, registration.PrefixRate{Keyspace: s.Keyspace, Prefix: s.Key, Rates: rates})
	})
	return registration.BusiestPrefixes(all)
}

// latestSlow keeps the slowest requests since the last heartbeat. Earlier ones stay while there is room,
// because that heartbeat may have been lost.
type latestSlow struct {
	began    time.Time
	mu       sync.Mutex
	requests []registration.SlowRequest
	// listed is the number of requests at the beginning of the list that a heartbeat has contained.
	listed int
}

// add keeps one new request for each client and method, so that one client cannot hide the others.
func (l *latestSlow) add(r registration.SlowRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.Ended = time.Since(l.began)
	fresh := l.requests[l.listed:]
	rival := slices.IndexFunc(fresh, func(o registration.SlowRequest) bool {
		return o.Client == r.Client && o.Method == r.Method
	})
	if rival < 0 && len(fresh) == registration.MaxSlow {
		fastest := slices.MinFunc(fresh, func(a, b registration.SlowRequest) int { return cmp.Compare(a.Took, b.Took) })
		rival = slices.Index(fresh, fastest)
	}
	if rival >= 0 {
		if r.Took > fresh[rival].Took {
			fresh[rival] = r
		}
		return
	}
	if len(l.requests) == registration.MaxSlow {
		l.requests, l.listed = slices.Delete(l.requests, 0, 1), l.listed-1
	}
	l.requests = append(l.requests, r)
}

// list returns the requests, and the uptime. Every later request ends after this uptime, by which the
// scheduler recognizes new ones.
func (l *latestSlow) list() ([]registration.SlowRequest, time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listed = len(l.requests)
	return slices.Clone(l.requests), time.Since(l.began)
}
