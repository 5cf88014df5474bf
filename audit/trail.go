// Package audit (internal) records who has changed a cluster and who was refused, and guards the HTTP ports
// by the classes of their routes.
//
// Each store and scheduler has its own Trail: two logs with a Record in each line. A trail in the cluster's
// own data would fail when it is needed most, for example during the recovery from a lost majority.
//
// A change has two lines with the same ID. The first is synced before the change, and has the outcome
// unknown. So a process that is killed within a change still leaves its record. Refusals are in a log of
// their own (refusals.go), so that a flood of them displaces no change.
package audit

import (
	"crypto/rand"
	"path/filepath"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
)

// Options configure a trail.
type Options struct {
	// DataDir is the process's data directory. If it is empty, nothing is written.
	DataDir string
	// Required refuses a change whose record cannot be written.
	Required bool
	// Redaction determines how records show users' keys.
	Redaction log.Redaction
	// Security names the senders of requests. The trail records the connections that it refuses.
	Security rpc.Security
	Logger   *zap.Logger
}

// Trail is the audit trail of one process. It is safe for concurrent use. A nil Trail records nothing.
type Trail struct {
	o                 Options
	changes, refusals file

	routineMu sync.Mutex // held until the record is durable
	// routines has the time of the latest record of each routine request.
	routines map[routine]time.Time

	counted  refusalCounts
	refused  *prometheus.CounterVec
	failures prometheus.Counter
	reading  sync.Mutex

	stop    chan struct{}
	writing sync.WaitGroup
}

// New returns a trail. It creates its files with their first records. The caller must close it.
func New(o Options) *Trail {
	t := &Trail{
		o: o, routines: make(map[routine]time.Time), counted: newRefusalCounts(), stop: make(chan struct{}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "shoal_access_refused_total",
			Help: "Requests and connections that lack a right or a valid certificate: refused, or served in the mode audit.",
		}, []string{"outcome"}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "shoal_audit_write_failures_total", Help: "Writes to the audit trail that have failed.",
		}),
	}
	t.changes.limit, t.refusals.limit = fileSize, fileSize
	if o.DataDir != "" {
		t.changes.name = filepath.Join(o.DataDir, "audit", "audit.log")
		t.refusals.name = filepath.Join(o.DataDir, "audit", "refusals.log")
	}
	t.refused.WithLabelValues(string(Refused))
	t.refused.WithLabelValues(string(Served))
	o.Security.OnRefusal(func(from rpc.Origin, may string) { t.Refuse(from, may, Refused) })
	t.writing.Go(t.writeRefusals)
	return t
}

// Close writes the refusals that are only counted so far.
func (t *Trail) Close() {
	if t != nil {
		close(t.stop)
		t.writing.Wait()
	}
}

// Metrics returns the trail's metrics.
func (t *Trail) Metrics() []prometheus.Collector {
	return []prometheus.Collector{t.refused, t.failures}
}

// Fails reports whether the last write to one of the two logs has failed.
func (t *Trail) Fails() bool {
	return t != nil && (t.changes.failing.Load() || t.refusals.failing.Load())
}

// write appends records. If that fails, they go to the process's log.
func (t *Trail) write(to *file, durable bool, records ...Record) error {
	var lines []byte
	for _, r := range records {
		lines = append(lines, r.line()...)
	}
	err := to.append(lines, durable)
	to.failing.Store(err != nil)
	if err != nil {
		t.failures.Inc()
		t.o.Logger.Error("the audit trail cannot be written", zap.Error(err), zap.ByteString("record", records[0].line()),
			zap.Int("records", len(records)))
	}
	return err
}

// intend makes a record durable. It returns an error only if the request must be refused.
func (t *Trail) intend(r *Record) error {
	r.Time, r.ID = time.Now().UTC(), rand.Text()
	if err := t.write(&t.changes, true, *r); err != nil && t.o.Required {
		return errors.Annotate(err, "the request is rejected, because audit.required is set and the audit trail cannot be written")
	}
	return nil
}

// begin records that a change begins. The caller must not make it after an error, and must call end
// otherwise.
func (t *Trail) begin(r *Record) error {
	r.Outcome = Unknown
	return t.intend(r)
}

// end records the outcome of a change. It needs no sync: without this line, the outcome is unknown.
func (t *Trail) end(r *Record, outcome Outcome, reason string) {
	r.Outcome, r.Reason = outcome, t.o.Redaction.Text(reason)
	_ = t.write(&t.changes, false, *r) // the change is made, and write has reported the failure
}

const (
	// routineEvery is the least time between two records of a routine request.
	routineEvery = time.Minute
	// maxRoutines limits the routine requests that a trail remembers.
	maxRoutines = 10_000
)

// routine identifies the requests that share a record.
type routine struct{ caller, key, host, action string }

// routine records a request unless the same caller has sent one like it in the last minute. describe sets the
// record's details. The caller must not serve the request after an error.
func (t *Trail) routine(from rpc.Origin, action string, describe func(*Record)) error {
	r := recordOf(from, action)
	id := routine{r.Caller, r.Key, hostOf(r.Address), action}
	t.routineMu.Lock()
	defer t.routineMu.Unlock()
	if last, known := t.routines[id]; known && time.Since(last) < routineEvery {
		return nil
	}
	r.Outcome = Requested
	describe(&r)
	if err := t.intend(&r); err != nil {
		return err
	}
	if len(t.routines) >= maxRoutines {
		clear(t.routines) // costs further records, and loses none
	}
	t.routines[id] = time.Now()
	return nil
}
