package bench

import (
	"context"
	stderrors "errors"
	"maps"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/pingcap/errors"
	tikverr "github.com/tikv/client-go/v2/error"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal"
)

// longestWait is the upper limit of the histograms; longer times count as this.
const longestWait = 5 * time.Minute

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, longestWait.Microseconds(), 3)
}

// recorder collects the outcomes of operations. Clients share a few shards, so that they seldom wait for each
// other, and the memory does not grow with the number of clients.
type recorder struct {
	kinds  []string
	shards []*shard
}

// maxShards is more than the spare cores of a client machine.
const maxShards = 16

type shard struct {
	mu sync.Mutex
	// second covers the time since the last call of take; total covers the measured time, by kind of operation.
	second interval
	total  []tally
	failed error // the first error, or one without a name
}

// interval holds the outcomes of about one second.
type interval struct {
	latency      *hdrhistogram.Histogram
	done, errors int64
}

// tally holds the outcomes of one kind of operation.
type tally struct {
	latency *hdrhistogram.Histogram // of all operations that were due in it, whatever their outcome
	// done operations were answered in the measured time; unsent ones never began.
	done, unsent int64
	errors       map[string]int64 // by cause
}

func newRecorder(clients int, kinds []string) *recorder {
	r := &recorder{kinds: kinds}
	for range min(clients, maxShards) {
		s := &shard{second: interval{latency: newHistogram()}}
		for range kinds {
			s.total = append(s.total, newTally())
		}
		r.shards = append(r.shards, s)
	}
	return r
}

func newTally() tally { return tally{latency: newHistogram(), errors: map[string]int64{}} }

// outcome is the outcome of one operation.
type outcome struct {
	kind int
	took time.Duration
	err  error
	// due and ended report whether the operation was due, and whether it ended, in the measured time. Latencies
	// cover the operations that were due in it, however late they ended. The rate covers those that ended in it.
	due, ended bool
}

// done records the end of a client's operation. Errors in the warm-up count too, because the client saw them.
func (r *recorder) done(client int, o outcome) {
	us := min(max(o.took, 0), longestWait).Microseconds()
	s := r.shards[client%len(r.shards)]
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.total[o.kind]
	_ = s.second.latency.RecordValue(us) // the value is within the limits
	if o.due {
		_ = t.latency.RecordValue(us)
	}
	if o.err == nil {
		s.second.done++
		if o.ended {
			t.done++
		}
		return
	}
	s.second.errors++
	t.errors[kindOf(o.err)]++
	s.failed = telling(s.failed, o.err)
}

// telling returns the more informative error: the first one, unless only the later one has no short name.
func telling(first, later error) error {
	if first == nil || later != nil && kindOf(first) != unknown && kindOf(later) == unknown {
		return later
	}
	return first
}

// unsent records an operation that was due and never began.
func (r *recorder) unsent(client, kind int, waited time.Duration) {
	s := r.shards[client%len(r.shards)]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total[kind].unsent++
	_ = s.total[kind].latency.RecordValue(min(waited, longestWait).Microseconds()) // the value is within the limits
}

// take returns the outcomes since the previous call.
func (r *recorder) take() interval {
	all := interval{latency: newHistogram()}
	for _, s := range r.shards {
		s.mu.Lock()
		all.latency.Merge(s.second.latency)
		all.done += s.second.done
		all.errors += s.second.errors
		s.second.latency.Reset()
		s.second.done, s.second.errors = 0, 0
		s.mu.Unlock()
	}
	return all
}

// sum returns the tallies of all shards by kind, and the most informative error.
func (r *recorder) sum() (total []tally, failed error) {
	for kind := range r.kinds {
		t := newTally()
		for _, s := range r.shards {
			s.mu.Lock()
			t.add(&s.total[kind])
			failed = telling(failed, s.failed)
			s.mu.Unlock()
		}
		total = append(total, t)
	}
	return total, failed
}

func (t *tally) add(other *tally) {
	t.latency.Merge(other.latency)
	t.done += other.done
	t.unsent += other.unsent
	for kind, n := range other.errors {
		t.errors[kind] += n
	}
}

func (t *tally) failures() int64 {
	var n int64
	for v := range maps.Values(t.errors) {
		n += v
	}
	return n
}

// Errors that a workload finds in an answer.
var (
	errMissing = errors.NewNoStackError("the key is not there")
	errWrong   = errors.NewNoStackError("the value is not one of this workload's")
)

// known maps errors to the short names under which they are counted.
var known = []struct {
	err  error
	name string
}{
	{shoal.ErrUndetermined, "undetermined"}, // first, because it can also match the error of a context
	{errMissing, "missing"},
	{errWrong, "wrong value"},
	{context.DeadlineExceeded, "timeout"},
	{tikverr.ErrTiKVServerTimeout, "timeout"},
	{tikverr.ErrTiKVServerBusy, "server busy"},
	{tikverr.ErrTiKVDiskFull, "disk full"},
	{tikverr.ErrRegionUnavailable, "region unavailable"},
	{tikverr.ErrResultUndetermined, "undetermined"},
	{tikverr.ErrBodyMissing, "empty answer"},
	{shoal.ErrConflict, "conflict"},
	{shoal.ErrThrottled, "server busy"},
	{shoal.ErrFull, "disk full"},
	{shoal.ErrUnavailable, "unavailable"},
}

// unknown is the name of all errors without one.
const unknown = "other"

// kindOf returns the short name of an error.
func kindOf(err error) string {
	for _, k := range known {
		if stderrors.Is(err, k.err) {
			return k.name
		}
	}
	if s, ok := status.FromError(err); ok {
		return "rpc " + s.Code().String()
	}
	return unknown
}
