package machine

import (
	"encoding/binary"
	"encoding/json"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// CollectorPatience is the time without a call after which a client has probably stopped running gc.
const CollectorPatience = 24 * time.Hour

// Silence returns the time since the latest call of a client that runs gc.
func Silence(c *api.Collector, at Now) time.Duration {
	return timestamp.Elapsed(c.Called, at.Timestamp)
}

// Collector returns the client that runs gc; nil if the scheduler does.
func (t *Term) Collector() *api.Collector { return t.collector }

// CollectedBy returns who runs gc, as stores record it in registration.Cluster.Collector.
func (t *Term) CollectedBy() string {
	switch {
	case t.collector == nil:
		return registration.SchedulerCollects
	case t.collector.Client == "":
		return registration.UnknownClient
	}
	return t.collector.Client
}

// recoveredCollector restores the record of a client that runs gc from what a store has recorded. If the
// store does not know who ran gc, a client may have kept older versions than the scheduler would. So the
// scheduler runs no gc until an administrator hands gc back to it.
func recoveredCollector(heard registration.Cluster, wall time.Time) []Op {
	if heard.Data != registration.TxnData || heard.Collector == registration.SchedulerCollects {
		return nil
	}
	c := api.Collector{Client: heard.Collector, Called: timestamp.Compose(wall.UnixMilli(), 0)}
	if c.Client == registration.UnknownClient {
		c.Client = ""
	}
	return []Op{{collectorKey, mustJSON(c)}}
}

// clientCollects records that the caller runs gc. It adds the record to a Save, which may be nil. A call
// within a minute of a recorded one adds nothing. In a cluster with keyspaces the scheduler always runs gc
// (wished).
func (t *Term) clientCollects(s *Save, at Now) *Save {
	if t.data != registration.TxnData || t.collector != nil && Silence(t.collector, at) < time.Minute {
		return s
	}
	if s == nil {
		s = &Save{take: func(time.Time) {}}
	}
	next, take := &api.Collector{Client: t.safe.caller, Called: at.Timestamp}, s.take
	s.Ops = append(s.Ops, Op{collectorKey, mustJSON(next)}, Op{clientCollectsKey, mustJSON(at.Wall.Unix())})
	s.take = func(now time.Time) {
		take(now)
		t.collector = next
		t.gcRun.LastFailure = "" // no automatic run follows that could clear it
	}
	return s
}

// noCollector removes the records of a client that runs gc.
func noCollector() []Op { return []Op{{Key: collectorKey}, {Key: clientCollectsKey}} }

// ResumeCollecting makes the scheduler run gc again, in place of a client.
func (t *Term) ResumeCollecting(at Now) (*Save, error) {
	switch {
	case !t.data.HasTransactions():
		return nil, errNoVersions
	case t.collector == nil:
		return nil, nil
	}
	return &Save{Ops: noCollector(), take: func(time.Time) {
		t.collector, t.gcRun.due = nil, at.Now
	}}, nil
}

var errNoVersions = errors.NewNoStackError("there is nothing to collect: only transactions keep old versions, and this cluster holds no transactions' data")

// collectorRecords are the durable records of a client that runs gc.
type collectorRecords struct {
	collector *api.Collector
	// called is when a client last moved a safe point, in unix seconds; 0 if unknown.
	called int64
	// began is when the cluster was bootstrapped, or its schedulers recovered, in unix nanoseconds.
	began uint64
}

func (r *collectorRecords) load(key string, value []byte) (err error) {
	switch key {
	case collectorKey:
		err = json.Unmarshal(value, &r.collector)
	case clientCollectsKey:
		err = json.Unmarshal(value, &r.called)
	case BootstrapTimeKey:
		if len(value) == 8 {
			r.began = binary.BigEndian.Uint64(value)
		}
	}
	return err
}

// recovered reports whether called is the time of a recovery of lost schedulers, and not of a client's call.
// A recovery sets called to the time of the bootstrap, so that clients have time to set their barriers again.
func (r *collectorRecords) recovered() bool {
	return r.called > 0 && uint64(r.called) == r.began/uint64(time.Second)
}

// pause returns how long the term must wait after a recovery before it begins a run by itself.
func (r *collectorRecords) pause(at Now) time.Duration {
	if !r.recovered() {
		return 0
	}
	return min(time.Unix(r.called, 0).Add(leaveToClients).Sub(at.Wall), leaveToClients)
}

// client returns the client that runs gc, or nil.
//
// A leader of an earlier release records only the time of the call. An hour later it runs gc by itself, and
// raises the txn safe point beyond that time. Then gc remains with the scheduler: the client may have called
// only once, long ago.
func (r *collectorRecords) client(txnPoint uint64) *api.Collector {
	called := timestamp.Span(time.Duration(max(r.called, 0)) * time.Second)
	switch {
	case r.collector != nil:
		return &api.Collector{Client: r.collector.Client, Called: max(r.collector.Called, called)}
	case r.called <= 0 || r.recovered() || txnPoint > called+timestamp.Span(time.Minute):
		return nil
	}
	return &api.Collector{Called: called}
}
