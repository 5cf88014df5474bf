package tester

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/wait"
)

// Failure is a violation of one of the checks.
type Failure struct {
	// Check is history, result, hang, remains, observers or crash.
	Check, Text string
}

func (f Failure) String() string { return f.Check + ": " + f.Text }

func failure(check, format string, args ...any) Failure {
	return Failure{check, fmt.Sprintf(format, args...)}
}

// Result is the outcome of a run.
type Result struct {
	Failures []Failure
	// Kinds counts the records, and Commits the transactions in the cluster's change feed.
	Kinds   map[Kind]int
	Commits int
	// Slow names the steps that have taken more than a second.
	Slow []string
}

// run is one run of a plan.
type run struct {
	plan    *Plan
	dir     string
	cluster Cluster
	access  Access
	ctx     context.Context
	// admin and txn are the run's own connections.
	admin    *client.Cluster
	txn      *txnkv.Client
	keyspace []byte // the prefix of the programs' keys
	feed     recorder
	raw      *rawNeighbour // nil without neighbours
	consumer *consumer     // nil unless the plan has one
	// helpers are the goroutines that end with ctx.
	helpers sync.WaitGroup
	// reverting is set once the reverter runs.
	reverting bool

	// progress counts the calls and steps of the run that have ended.
	progress atomic.Int64
	mu       sync.Mutex
	records  map[string]*Record
	failures []Failure
	// ifStuck is the failure if there is no more progress.
	ifStuck Failure
	slow    []string
}

// Run runs a plan on a new cluster, and fails if nothing moves for the timeout. dir receives the plan, the
// logs and the history, and after a failure also all goroutines.
func Run(t testing.TB, start Starter, p Plan, dir string, timeout time.Duration) Result {
	save(dir, "plan.json", p.JSON())
	r := &run{plan: &p, dir: dir, cluster: start(t, p.Cluster, dir), records: map[string]*Record{}}
	r.access = r.cluster.Access()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r.ctx = ctx
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.perform()
	}()
	finished := r.supervise(done, timeout*time.Duration(p.slowness()))
	if err := r.cluster.Err(); err != nil {
		r.fail(failure("crash", "%v", err))
	}
	records, commits := r.history(), r.feed.commits()
	r.fail(checkResults(&p, records)...)
	if finished && r.feed.isComplete() {
		r.fail(checkHistory(records, commits)...)
		r.fail(r.raw.check()...)
	}
	result := Result{Failures: r.fail(), Kinds: map[Kind]int{}, Commits: len(commits)}
	r.mu.Lock()
	result.Slow = slices.Clone(r.slow)
	r.mu.Unlock()
	for _, record := range records {
		result.Kinds[record.Kind]++
	}
	save(dir, "history.jsonl", lines(records))
	save(dir, "commits.jsonl", lines(commits))
	if len(result.Failures) > 0 {
		r.keep()
	}
	cancel()
	if finished {
		r.disconnect()
	}
	return result
}

// slowness returns the factor for the timeout of a run. The locks of a client that has lost its store live
// for up to 20 seconds, and a huge transaction needs seconds of processor time.
func (p *Plan) slowness() int {
	factor := 1
	if p.has(outages...) || slices.ContainsFunc(p.Programs, func(p Program) bool { return p.Kill+p.Close > 0 }) {
		factor = 2
	}
	if p.Cluster.Requests != 0 { // its debt may last as long
		factor = 3
	}
	p.eachCall(func(c *Call) {
		if slices.ContainsFunc(c.Steps, func(s Step) bool { return s.Count > 2000 || max(1, s.Count)*s.Size > 1<<20 }) {
			factor = 4
		}
	})
	return factor
}

// supervise reports whether done is closed before the run gets stuck. It counts its own short sleeps instead
// of the time, so a machine that stalls all processes uses up little of the timeout.
func (r *run) supervise(done <-chan struct{}, timeout time.Duration) bool {
	const tick = 20 * time.Millisecond
	for seen, idle := int64(0), time.Duration(0); idle < timeout; idle += tick {
		select {
		case <-done:
			return true
		case <-time.After(tick):
		}
		if progress := r.progress.Load(); progress != seen {
			seen, idle = progress, 0
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, failure(r.ifStuck.Check, "after %v without progress, %s", timeout, r.ifStuck.Text))
	return false
}

// fail adds failures, and returns all of them.
func (r *run) fail(failures ...Failure) []Failure {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, failures...)
	return slices.Clone(r.failures)
}

func (r *run) expect(ifStuck Failure) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ifStuck = ifStuck
}

// await repeats a step until it returns no error. It reports false if the run has been given up.
func (r *run) await(check, what string, step func() error) bool {
	r.expect(failure(check, "%s", what))
	began, last := time.Now(), error(nil)
	defer func() { r.time(fmt.Sprintf("%s (%.100v)", what, last), began) }()
	for pauses := (wait.Backoff{First: 5 * time.Millisecond, Longest: 200 * time.Millisecond}); ; {
		err := step()
		if err == nil {
			r.progress.Add(1)
			return r.ctx.Err() == nil
		}
		last = err
		r.expect(failure(check, "%s: %.2000v", what, err))
		if !pauses.Sleep(r.ctx) {
			return false
		}
	}
}

func (r *run) time(what string, began time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if took := time.Since(began); took > time.Second {
		r.slow = append(r.slow, fmt.Sprintf("%s: %.1f s", what, took.Seconds()))
	}
}

func (r *run) report(record Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records[record.ID] = &record
	if record.Ended != 0 && record.Kind != repeated {
		r.progress.Add(1)
	}
}

// history returns the records in the order of their beginnings.
func (r *run) history() []*Record {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.SortedFunc(maps.Values(r.records), func(a, b *Record) int {
		return cmp.Or(cmp.Compare(a.Began, b.Began), strings.Compare(a.ID, b.ID))
	})
}

func (r *run) perform() {
	if !r.prepare() {
		return
	}
	before := r.observe()
	if rate := r.plan.Cluster.Requests; rate != 0 {
		r.limit("requests", rate)
		wait.Sleep(r.ctx, time.Second) // for the stores' next heartbeats
	}
	var calling, connected sync.WaitGroup
	release := make(chan struct{})
	for i, p := range r.plan.Programs {
		calling.Add(1)
		finished := sync.OnceFunc(calling.Done)
		connected.Go(func() {
			defer finished()
			r.interpret(fmt.Sprint(i), p, func() {
				finished()
				select {
				case <-release:
				case <-r.ctx.Done():
				}
			})
		})
	}
	r.expect(failure("hang", "the events have not ended"))
	began := time.Now()
	r.playEvents()
	r.expect(failure("hang", "the programs have not ended"))
	calling.Wait()
	r.time("the programs", began)
	if r.plan.Cluster.Requests != 0 {
		r.limit("requests", 0)
	}
	ok := r.checkLocks() && r.checkObservers(before)
	close(release)
	r.expect(failure("hang", "the programs do not close their connections"))
	connected.Wait()
	_ = ok && r.checkExpiry() && r.checkKeys() && r.awaitFeed() && r.checkConsumer() && r.checkRemains()
}

func (r *run) interpret(name string, p Program, finished func()) {
	owned(r.ownerOf(p.Client), func() {
		job := Job{Name: name, Program: p, Access: r.access, MaxKey: r.plan.Cluster.maxKey()}
		job.Outside = r.plan.Cluster.isOutside()
		if err := r.cluster.Interpret(r.ctx, job, r.report, finished); err != nil {
			r.fail(failure("crash", "program %s: %v", name, err))
		}
	})
}

func (r *run) ownerOf(client string) string { return r.dir + " " + client }

// keep saves what explains a failure, because another run of the plan will differ.
func (r *run) keep() {
	var own bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&own, 2)
	save(r.dir, "goroutines-of-test.txt", own.Bytes())
	save(r.dir, "goroutines-of-servers.txt", []byte(r.cluster.Goroutines()))
	save(r.dir, "failures.txt", fmt.Appendln(nil, r.fail()))
}

func lines[T any](items []T) []byte {
	var text bytes.Buffer
	for _, item := range items {
		_ = json.NewEncoder(&text).Encode(item) // plain data
	}
	return text.Bytes()
}

// JSON returns the plan with about one call on each line.
func (p *Plan) JSON() []byte {
	text, _ := json.Marshal(p) // plain data
	return []byte(strings.NewReplacer(
		`{"client"`, "\n {\"client\"", `{"copies"`, "\n  {\"copies\"", `{"what"`, "\n {\"what\"",
		`"calls":[`, "\"calls\":[\n   ", `"body":[`, "\"body\":[\n    ", `{"op":"update"`, "\n   {\"op\":\"update\"",
		`{"op":"view"`, "\n   {\"op\":\"view\"",
	).Replace(string(text)) + "\n")
}
