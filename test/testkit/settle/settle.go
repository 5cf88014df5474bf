// Package settle (internal) waits until a cluster has settled: each region has a leader and all its replicas,
// the replicas are voters on stores that are up, none needs a snapshot, and the scheduler runs no operator.
//
// A weaker condition makes a test fail on a busy machine. Consider a new cluster whose region has three
// peers. If the third one is still a learner, the region loses its majority when the test kills a store. If
// the operator that added it has not ended, the scheduler rejects the test's own operator.
//
// The package sees what the scheduler has heard. Right after a kill, a cluster still seems to have settled.
package settle

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

const (
	timeout = 2 * time.Minute
	poll    = 50 * time.Millisecond
)

// Scheduler reads the JSON at a path of the schedulers' HTTP API, and reports whether it got an answer.
type Scheduler func(path string, into any) bool

// At returns the Scheduler of a cluster without TLS. pd has the schedulers' host:port, separated by commas.
func At(pd string) Scheduler {
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	return func(path string, into any) bool {
		for addr := range strings.SplitSeq(pd, ",") {
			res, err := client.Get("http://" + addr + path)
			if err != nil {
				continue
			}
			ok := res.StatusCode == http.StatusOK && json.NewDecoder(res.Body).Decode(into) == nil
			_ = res.Body.Close()
			if ok {
				return true
			}
		}
		return false
	}
}

// Wait waits until the cluster has settled with this number of replicas in each region. After two minutes it
// fails the test, and names what is missing.
func (s Scheduler) Wait(t testing.TB, replicas int) {
	t.Helper()
	deadline := time.Now().Add(timeout)
	for problem := s.Problem(replicas); problem != ""; problem = s.Problem(replicas) {
		if time.Now().After(deadline) {
			t.Fatalf("the cluster has not settled within %s: %s", timeout, problem)
		}
		<-time.After(poll)
	}
}

// Problem returns the first reason why the cluster has not settled, or an empty string.
func (s Scheduler) Problem(replicas int) string {
	var stores struct {
		Stores []struct {
			Store struct {
				ID    uint64
				State string `json:"state_name"`
			}
		}
	}
	var regions struct{ Regions []region }
	var operators []string
	if !s("/pd/api/v1/stores", &stores) || !s("/pd/api/v1/regions", &regions) || !s("/pd/api/v1/operators", &operators) {
		return "no scheduler answers"
	}
	up := make(map[uint64]bool)
	for _, listed := range stores.Stores {
		up[listed.Store.ID] = listed.Store.State == "Up"
	}
	// After a split, the scheduler may hear of one part before the other.
	starts := make(map[string]bool)
	for _, r := range regions.Regions {
		starts[r.Start] = true
	}
	if !starts[""] {
		return "the first region is unknown"
	}
	for _, r := range regions.Regions {
		if !starts[r.End] {
			return fmt.Sprintf("the region after region %d is unknown", r.ID)
		}
		if problem := r.problem(replicas, up); problem != "" {
			return fmt.Sprintf("region %d %s", r.ID, problem)
		}
	}
	if len(operators) > 0 {
		return "an operator runs: " + operators[0]
	}
	return ""
}

type region struct {
	ID      uint64
	Start   string `json:"start_key"`
	End     string `json:"end_key"`
	Leader  peer
	Peers   []peer
	Down    []any `json:"down_peers"`
	Pending []any `json:"pending_peers"`
}

type peer struct {
	Store uint64 `json:"store_id"`
	Role  string `json:"role_name"`
}

func (r region) problem(replicas int, up map[uint64]bool) string {
	switch {
	case r.Leader.Store == 0:
		return "has no leader"
	case len(r.Peers) != replicas:
		return fmt.Sprintf("has %d replicas instead of %d", len(r.Peers), replicas)
	case len(r.Down)+len(r.Pending) > 0:
		return "has a replica that is down or behind"
	}
	for _, p := range r.Peers {
		if p.Role != "Voter" {
			return fmt.Sprintf("has the role %s on store %d", p.Role, p.Store)
		}
		if !up[p.Store] {
			return fmt.Sprintf("has a replica on store %d, which is not up", p.Store)
		}
	}
	return ""
}
