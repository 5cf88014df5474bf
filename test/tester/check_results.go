package tester

import (
	"slices"
	"strconv"
)

// checkResults requires that each call succeeds, or fails with an error that the manual names for something
// that has happened to it. It returns one failure for each client, call and kind.
func checkResults(p *Plan, records []*Record) (failures []Failure) {
	risky, seen := riskyCounters(records), map[[3]string]bool{}
	for _, r := range records {
		allowed := slices.Concat(r.Must, r.May, p.excuses(r.Client), []Kind{unfinished, gaveUp, repeated})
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

// checkRuns requires that a function is repeated only for a cause. Readers may cause the second run, and a
// slow machine may cause a new leader. If nobody else writes, nothing explains several runs more.
func checkRuns(p *Plan, records []*Record) []Failure {
	const tooMany = 4
	if p.has(outages...) || p.has(moves...) || p.has("gc") || p.Cluster.SmallRegions {
		return nil
	}
	for _, r := range records {
		disturbs := func(other *Record) bool {
			expires := other.Lease != "" || slices.ContainsFunc(other.Writes, func(w Write) bool { return w.TTL != 0 })
			during := other.Began != r.Began && other.Began < r.Ended && (other.Ended > r.Began || other.Kind != succeeded)
			return expires || during && len(other.Writes) > 0 && other.Kind != repeated
		}
		if r.Run == tooMany && r.Client == goClient && r.Ended != 0 && !slices.ContainsFunc(records, disturbs) {
			return []Failure{failure("result", "%s is run %d of a function, although nobody else writes", r, r.Run+1)}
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
	// Package shoal outlasts each outage, but cannot learn the outcome of a commit that gc has passed.
	if p.has(outages...) && (client == httpClient || p.has("gc")) {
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
