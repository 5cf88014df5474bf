package server

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/tag"
	"github.com/shoal-kv/shoal/proto/usage"
)

// slowLog writes a line for each slow request, with the parts of its time. A store that cannot keep up makes
// all requests slow, so the number of lines is limited.
type slowLog struct {
	logger       *zap.Logger
	keyspaceName func(id uint32) string
	// logTime returns the time that the store has spent on writes to its raft log so far.
	logTime   func() time.Duration
	threshold atomic.Int64 // a time.Duration; 0 means that no request is slow
	lines     *rate.Limiter
	dropped   atomic.Uint64 // slow requests without a line since the last line
	latest    latestSlow

	mu sync.Mutex
	// loggedClients are the clients that have had a line since a time.
	loggedClients map[usage.Client]bool
	since         time.Time
}

// slowLines is the number of slow requests that are logged in a second. Beyond it, each of slowClients still
// gets its first line of a second, so that one client cannot hide the others.
const slowLines, slowClients = 10, 20

// SetSlow sets the duration from which a request is slow. 0 means that none is.
func (s *Server) SetSlow(threshold time.Duration) { s.slow.threshold.Store(int64(threshold)) }

// isSlow reports whether a request that took this long is slow.
func (l *slowLog) isSlow(took time.Duration) bool {
	threshold := l.threshold.Load()
	return threshold != 0 && int64(took) >= threshold && l.logger != nil
}

// allows reports whether a client's slow request gets a line.
func (l *slowLog) allows(by usage.Client, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.since) >= time.Second {
		l.loggedClients, l.since = make(map[usage.Client]bool), now
	}
	first := !l.loggedClients[by] && len(l.loggedClients) < slowClients
	if first {
		l.loggedClients[by] = true
	}
	if !l.lines.AllowN(now, 1) && !first {
		l.dropped.Add(1)
		return false
	}
	return true
}

// line records a request for the dashboard, and logs it if the limit of lines allows. After a stall, the
// slowest request is one of thousands that end together, and rarely gets a line.
func (l *slowLog) line(of method, regionID uint64, by usage.Client, took time.Duration, cause string,
	fields ...zap.Field,
) {
	l.latest.add(registration.SlowRequest{
		Client: by, Took: took, Method: methods[of].name, Region: regionID, Cause: cause,
	})
	if !l.allows(by, time.Now()) {
		return
	}
	fields = append([]zap.Field{
		zap.String("type", methods[of].name), zap.Uint64("region-id", regionID), zap.Duration("took", took.Round(time.Microsecond)),
	}, fields...)
	if name := cmp.Or(by.Certificate, by.Address); name != "" {
		fields = append(fields, zap.String("client", name))
	}
	if by.Keyspace != usage.NoKeyspace {
		if name := l.keyspaceName(by.Keyspace); name != "" {
			fields = append(fields, zap.String("keyspace", name))
		}
		fields = append(fields, zap.Uint32("keyspace-id", by.Keyspace))
	}
	if n := l.dropped.Swap(0); n > 0 {
		fields = append(fields, zap.Uint64("slow requests without a line", n))
	}
	l.logger.Warn("slow request", fields...)
}

// withOrigin appends the fields for the tag and the trace of a request.
func withOrigin(c *kvrpcpb.Context, fields ...zap.Field) []zap.Field {
	if name := string(tag.Of(c)); name != "" {
		fields = append(fields, zap.String("tag", name))
	}
	if id := c.GetTraceId(); len(id) == len(trace.TraceID{}) {
		fields = append(fields, zap.String("trace-id", trace.TraceID(id).String()))
	}
	return fields
}

// request logs a request that went through the executor, with all parts of its time that matter. awaitedTag
// is the tag of the transaction for which it has waited, or nil.
func (l *slowLog) request(r *received, by usage.Client, took time.Duration, awaitedTag []byte) {
	by.Keyspace = r.keyspaceOf(r.task.Uses.First())
	s := &r.spent
	var fields []zap.Field
	cause := ""
	for _, part := range []struct {
		name string
		took time.Duration
	}{{"waiting", s.waited}, {"confirming the leader", s.confirmed}, {"reading", s.reading}, {"writing", s.writing}} {
		if part.took > took/2 {
			cause = part.name
		}
		if part.took > took/100 {
			fields = append(fields, zap.Duration(part.name, part.took.Round(time.Microsecond)))
		}
	}
	if lock, key := r.task.WaitedFor(); lock != 0 {
		cause = "waiting for a lock"
		owner := fmt.Sprintf("transaction %d, which had locked %v", lock, userdata.Key(key))
		fields = append(fields, zap.String("waited for", owner))
	} else if key := r.task.AwaitedKey(); key != nil {
		fields = append(fields, zap.Stringer("waited for", userdata.Key(key)))
	}
	if name := string(awaitedTag); name != "" {
		fields = append(fields, zap.String("waited for tag", name))
	}
	if source := r.req.GetContext().GetRequestSource(); source != "" && !strings.HasSuffix(source, "unknown") {
		fields = append(fields, zap.String("source", source))
	}
	l.line(r.kind(), r.task.Target.RegionID, by, took, cause, withOrigin(r.req.GetContext(), fields...)...)
}

// queued logs a transaction's whole wait for its turn at a hot key. r is the last request of that wait.
func (l *slowLog) queued(r *received, by usage.Client, waited time.Duration) {
	key := r.task.Uses.First()
	by.Keyspace = r.keyspaceOf(key)
	turn := zap.String("waited for", fmt.Sprintf("its turn at %v", userdata.Key(key)))
	l.line(kvQueue, r.task.Target.RegionID, by, waited, "waiting for a hot key", withOrigin(r.req.GetContext(), turn)...)
}

// call logs raw reads or writes that the storage has performed together.
func (l *slowLog) call(c *call, by usage.Client, took time.Duration) {
	if by.Keyspace = usage.NoKeyspace; c.from.client.Mode != 0 {
		by.Keyspace = c.from.client.ID
	}
	fields := []zap.Field{zap.Int("requests", len(c.ids))}
	cause := ""
	if syncing := l.logTime() - c.logTime; c.logTime > 0 && syncing > took/100 {
		fields = append(fields, zap.Duration("syncing", min(syncing, took).Round(time.Microsecond)))
		if syncing > took/2 {
			cause = "syncing"
		}
	}
	l.line(c.methods[0], c.from.at.RegionID, by, took, cause, withOrigin(c.from.context, fields...)...)
}
