package tester

import (
	"slices"
	"strconv"
	"time"
)

// checkResults requires that each call succeeds, or fails with an error that the manual names for something
// that has happened to it. It returns one failure for each client, call and kind.
func checkResults(p *Plan, records []*Record) (failures []Failure) {
	risky, seen := riskyCounters(records), map[[3]string]bool{}
	for _, r := range records {
		allowed := slices.Concat(r.Must, r.May, p.excuses(r.Client), sdkExcuses(r), []Kind{unfinished, gaveUp, repeated})
		if len(r.Must) == 0 {
			allowed = append(allowed, succeeded)
		}
		if slices.ContainsFunc(r.Writes, func(w Write) bool { return w.Adds && risky[w.Key] }) {
			allowed = append(allowed, notInteger)
		}
		id := [3]string{r.Client, r.Op, string(r.Kind)}
		switch {
		case seen[id]:
			continue
		case r.Wrong != "":
			failures = append(failures, failure("result", "%s: %.500s", r, r.Wrong))
		case slices.Contains(allowed, r.Kind):
			continue
		case len(r.Must) > 0:
			failures = append(failures, failure("result", "%s, instead of %q", r, r.Must))
		default:
			failures = append(failures, failure("result", "%s, without such a cause", r))
		}
		seen[id] = true
	}
	return append(failures, checkRuns(p, records)...)
}

// checkRuns requires that a function is repeated only for a cause. Readers may cause one more run, and so may
// a new leader on a slow machine. If nobody else writes, three repetitions in a row are a failure.
func checkRuns(p *Plan, records []*Record) []Failure {
	const tooMany, secondPhase = 3, int64(2 * time.Second)
	if p.has(outages...) || p.has(moves...) || p.has("gc") || p.Cluster.SmallRegions {
		return nil
	}
	// ends has the ends of the repeated runs, by the beginning of their call.
	ends := map[int64][]int64{}
	for _, r := range records {
		if r.Kind == repeated && r.Client == goClient {
			ends[r.Began] = append(ends[r.Began], r.Ended)
		}
	}
	for began, times := range ends {
		times = append(times, began)
		slices.Sort(times)
		if len(times) <= tooMany {
			continue
		}
		from, to := times[len(times)-1-tooMany], times[len(times)-1]
		disturbs := func(r *Record) bool {
			expires := r.Lease != "" || slices.ContainsFunc(r.Writes, func(w Write) bool { return w.TTL != 0 })
			// A call that has failed may have left locks.
			lasts := r.Ended+secondPhase > from || r.Kind != succeeded && r.Kind != repeated
			return expires || r.Op == "delete-range" || len(r.Writes) > 0 && r.Began != began && r.Began < to && lasts
		}
		if !slices.ContainsFunc(records, disturbs) {
			return []Failure{failure("result", "the call that began at %d runs its function %d times, although nobody "+
				"else writes", began, len(times))}
		}
	}
	return nil
}

// excuses returns the errors that the plan's events may cause in any call of a client.
func (p *Plan) excuses(client string) (kinds []Kind) {
	if client == tikvClient {
		return []Kind{unavailable, undetermined}
	}
	if p.has("requests", "read-rate", "write-rate") || p.Cluster.Requests != 0 {
		kinds = append(kinds, throttled)
	}
	if p.has("quota") { // a full keyspace also slows deletions down
		kinds = append(kinds, full, throttled)
	}
	if p.has("gc") {
		kinds = append(kinds, tooOld)
	}
	// Package shoal outlasts each outage, but cannot learn the outcome of a commit that gc has passed. A
	// gateway cannot either, even without an outage: an earlier copy of the commit may have succeeded.
	if p.has(outages...) && (client == httpClient || p.has("gc")) || client != goClient && p.has("gc") {
		kinds = append(kinds, undetermined)
	}
	if p.has(outages...) && client == httpClient {
		kinds = append(kinds, unavailable)
	}
	return kinds
}

// riskyCounters returns the keys at which an addition may fail, because they may have text or a huge number.
func riskyCounters(records []*Record) map[Key]bool {
	const huge = 1 << 60
	risky := map[Key]bool{}
	for _, r := range records {
		for _, w := range r.Writes {
			n, err := strconv.ParseInt(string(w.Value), 10, 64)
			if w.Value != "" && err != nil || max(n, w.By) > huge || min(n, w.By) < -huge {
				risky[w.Key] = true
			}
		}
	}
	return risky
}
