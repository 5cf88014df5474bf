package machine

import (
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// safePoints contains two timestamps, which only increase. Below the txn safe point, no transaction may read
// or begin to write; barriers hold this point back. Stores may delete the versions that only readers below
// the GC safe point need. When no lock below the txn safe point is left, the GC safe point is raised to it.
type safePoints struct {
	txn, gc uint64
	held    map[string]api.Barrier
	// tidb are the oldest transactions of TiDB's servers. They hold the txn safe point back like barriers.
	tidb []api.Barrier
	// caller is the client that requests the current change.
	caller string
	// stale are the services whose barriers have expired but are still in durable data. A later Save removes
	// them.
	stale []string
	// calendar is the clock for the expiry of barriers, and moved are the services whose new expiry times are
	// not durable yet.
	calendar calendar
	moved    map[string]bool
}

func newSafePoints() safePoints {
	return safePoints{
		held:  map[string]api.Barrier{api.GCWorker: {ServiceID: api.GCWorker, ExpiredAt: math.MaxInt64}},
		moved: make(map[string]bool),
	}
}

func (g *safePoints) load(key string, value []byte) error {
	if key == txnPointKey || key == gcKey {
		var point uint64
		err := json.Unmarshal(value, &point)
		if key == gcKey {
			g.gc = point
		}
		g.txn = max(g.txn, point) // an earlier release may have raised only the GC safe point
		return err
	}
	var c api.Barrier
	if err := json.Unmarshal(value, &c); err != nil {
		return err
	}
	g.held[c.ServiceID] = c
	return nil
}

// SafePoint returns the GC safe point.
func (t *Term) SafePoint() uint64 { return t.safe.gc }

// TxnSafePoint returns the txn safe point.
func (t *Term) TxnSafePoint() uint64 { return t.safe.txn }

// RaiseSafePoint raises the GC safe point as far as barriers allow, and the txn safe point at least to it. It
// never lowers either. It serves clients that know only the GC safe point.
func (t *Term) RaiseSafePoint(to uint64, at Now) *Save {
	if to == 0 || inFuture(to, at) { // clients send 0 to read the safe point
		return nil
	}
	if t.data == registration.KeyspaceData {
		if reached, _ := t.safe.within(t.wished(to, at), at); reached > t.safe.txn {
			return t.raise(reached, t.safe.gc, at)
		}
		return nil
	}
	var save *Save
	if reached, _ := t.safe.within(to, at); min(to, reached) > t.safe.gc {
		save = t.raise(t.safe.txn, min(to, reached), at)
	}
	return t.clientCollects(save, at)
}

// wished returns how far a client may move the txn safe point if it requests a timestamp.
//
// In a cluster with keyspaces, a client that runs gc resolves the locks of its own keyspace only, and does
// not know how far back the others read. So its request moves the txn safe point no nearer to the present
// than the life time, and never the GC safe point. That follows when the scheduler has resolved the locks
// of all regions itself (gc_run.go).
func (t *Term) wished(to uint64, at Now) uint64 {
	if t.data != registration.KeyspaceData {
		return to
	}
	return max(t.safe.txn, min(to, at.Timestamp-min(at.Timestamp, timestamp.Span(t.LifeTime()))))
}

// AdvanceGCSafePoint raises the GC safe point. The caller has resolved all locks below it. In a cluster with
// keyspaces it changes nothing (wished).
func (t *Term) AdvanceGCSafePoint(to uint64) (*Save, error) {
	switch g := &t.safe; {
	case to < g.gc:
		return nil, errors.Errorf("[PD:gc:ErrDecreasingGCSafePoint]the GC safe point is at %d, and cannot go back to %d", g.gc, to)
	case to > g.txn:
		return nil, errors.Errorf("[PD:gc:ErrGCSafePointExceedsTxnSafePoint]the GC safe point cannot go to %d, above the txn safe point at %d",
			to, g.txn)
	case to == g.gc, t.data == registration.KeyspaceData:
		return nil, nil
	}
	return t.raiseGC(to), nil
}

// AdvanceTxnSafePoint raises the txn safe point towards a timestamp. It returns the value that barriers
// allow, and the barrier that limits it, if any. For a timestamp below the safe point it returns an error,
// and often a Save that records the caller as the client that runs gc: the next leader must not delete
// versions that this client wants to keep.
func (t *Term) AdvanceTxnSafePoint(to uint64, at Now) (reached uint64, blocker *api.Barrier, _ *Save, err error) {
	switch {
	case to < t.safe.txn:
		return t.safe.txn, nil, t.clientCollects(nil, at),
			errors.Errorf("[PD:gc:ErrDecreasingTxnSafePoint]the txn safe point is at %d, and cannot go back to %d", t.safe.txn, to)
	case inFuture(to, at):
		return t.safe.txn, nil, nil, errors.Errorf("the txn safe point cannot go to %d, which is in the future", to)
	}
	var save *Save
	if reached, blocker = t.safe.within(t.wished(to, at), at); reached > t.safe.txn {
		save = t.raise(reached, t.safe.gc, at)
	}
	return reached, blocker, t.clientCollects(save, at), nil
}

// within returns the highest txn safe point up to a timestamp that barriers allow, and the barrier that
// limits it, if any.
func (g *safePoints) within(to uint64, at Now) (uint64, *api.Barrier) {
	var blocker *api.Barrier
	for _, c := range slices.Concat(g.barriers(at), g.tidb) {
		if c.SafePoint < to {
			to, blocker = c.SafePoint, &c
		}
	}
	return max(to, g.txn), blocker
}

// inFuture reports whether a timestamp is clearly above all that were allocated. A safe point there would end
// every transaction.
func inFuture(ts uint64, at Now) bool { return ts > at.Timestamp+timestamp.Span(time.Minute) }

// raise raises both safe points. The GC safe point never exceeds the txn safe point.
func (t *Term) raise(txn, gc uint64, at Now) *Save {
	return t.withTxnPoint(t.raiseGC(gc), max(txn, gc), at)
}

// raiseGC raises only the GC safe point.
func (t *Term) raiseGC(gc uint64) *Save {
	save := &Save{take: func(time.Time) { t.safe.gc = gc }}
	if gc > t.safe.gc {
		save.Ops = []Op{{gcKey, mustJSON(gc)}}
	}
	return save
}

// withTxnPoint lets a Save also raise the txn safe point, and with it the holds of consumers.
func (t *Term) withTxnPoint(save *Save, txn uint64, at Now) *Save {
	if txn <= t.safe.txn {
		return save
	}
	held, ops := t.heldAt(txn, at)
	return &Save{Ops: slices.Concat(save.Ops, txnPointOps(txn), ops), take: func(now time.Time) {
		save.take(now)
		t.safe.txn, t.consumers.held = txn, held
	}}
}

// txnPointOps save the txn safe point for the next leader and for clients.
func txnPointOps(to uint64) []Op {
	return []Op{{txnPointKey, mustJSON(to)}, {clientsPointKey, mustJSON(to)}}
}

// clientsKnow is the time after which every client has learned a new txn safe point, or rejects reads because
// it could not.
const clientsKnow = 2 * time.Minute

// HeardPoint returns the highest txn safe point below which every store rejects reads. A store that registers
// again learns the point before it serves. A store that is silent for longer than clientsKnow does not count:
// by then the clients reject such reads themselves, and gc must not wait for a broken machine.
func (t *Term) HeardPoint() uint64 {
	heard := t.safe.txn
	for _, s := range t.Cluster.Stores() {
		if t.mustHear(s) {
			heard = min(heard, s.Self.SafePoint)
		}
	}
	return heard
}

// mustHear reports whether gc waits until a store knows the txn safe point.
func (t *Term) mustHear(s *cluster.Store) bool {
	return s.MayComeBack() && s.Silence(t.now.Now) < clientsKnow
}

// silentStoreBelow returns an error that names a store which keeps HeardPoint below a point, and does not
// report. It returns nil if the next reports of the stores will raise HeardPoint.
func (t *Term) silentStoreBelow(point uint64) error {
	for _, s := range t.Cluster.Stores() {
		if t.mustHear(s) && s.Self.SafePoint < point && s.Silent(t.now.Now) {
			return errors.Errorf("store %d does not report; gc continues without it when it has been silent for %v",
				s.ID(), clientsKnow)
		}
	}
	return nil
}

// mustJSON encodes values whose types always encode.
func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("a safe point cannot be encoded: " + err.Error())
	}
	return b
}
