package machine

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// The position of a consumer is a row in its keyspace, so that a transaction can change it (package
// client/kvclient). The term has a copy that the consumer reports, which is never ahead of the row. From
// these copies it derives which versions the stores keep (registration.Held).

const (
	consumerPrefix = "gc/consumer/"
	heldKey        = "gc/held"
	// maxConsumers limits the consumers of a cluster, because each report is a Save. maxConsumersOfKeyspace
	// keeps one tenant from using up that limit.
	maxConsumers, maxConsumersOfKeyspace = 1000, 100
)

// consumer is the durable record of a consumer. Space distinguishes its keyspace from a later one with the
// same name.
type consumer struct {
	api.Hold
	Keyspace string         `json:"keyspace"`
	Space    keyspace.Space `json:"space"`
}

func consumerKey(in keyspace.Space, name string) string {
	return fmt.Sprintf("%s%d/%s", consumerPrefix, in, name)
}

// consumers is what a term knows about consumers.
type consumers struct {
	// byKey has the records by their durable keys, also those of deleted keyspaces.
	byKey map[string]consumer
	// held belongs to the present txn safe point.
	held registration.Held
}

func (cs *consumers) load(key string, value []byte) error {
	if key == heldKey {
		return json.Unmarshal(value, &cs.held)
	}
	var c consumer
	err := json.Unmarshal(value, &c)
	cs.byKey[key] = c
	return err
}

// txnSpaces returns the keyspaces that can have transactions, by name.
func (t *Term) txnSpaces() map[string]keyspace.Space {
	spaces := make(map[string]keyspace.Space)
	for name, k := range t.leaseSpaces() { // order-free: fills a map
		if spaces[name] = keyspace.Space(k.ID); name == "" {
			spaces[name] = keyspace.NoSpace
		}
	}
	return spaces
}

// listConsumers returns the consumers of the existing keyspaces, and the durable keys of the others.
func (t *Term) listConsumers() (present []consumer, orphans []string) {
	if len(t.consumers.byKey) == 0 {
		return nil, nil
	}
	spaces := t.txnSpaces()
	for _, key := range slices.Sorted(maps.Keys(t.consumers.byKey)) {
		c := t.consumers.byKey[key]
		if in, exists := spaces[c.Keyspace]; exists && in == c.Space {
			present = append(present, c)
		} else {
			orphans = append(orphans, key)
		}
	}
	return present, orphans
}

// OldestHeld returns the oldest timestamp from which a consumer can get the changes of a keyspace.
func (t *Term) OldestHeld(name string) uint64 {
	if len(t.consumers.held) > 0 {
		if in, exists := t.txnSpaces()[name]; exists {
			return t.consumers.held.Oldest(in, t.safe.txn)
		}
	}
	return t.safe.txn
}

// HoldChanges records the report of a consumer, which may be new.
func (t *Term) HoldChanges(name string, h api.Hold, at Now) (*Save, error) {
	in, exists := t.txnSpaces()[name]
	switch oldest := max(t.OldestHeld(name), t.Origin(name).Since); {
	case !feature.Consumers.On(t.ClusterLevel()):
		return nil, errcode.Errorf(errcode.Unsupported, "consumers need a finished upgrade: run `shoal ctl upgrade finish`")
	case t.fence.State.Standby():
		return nil, errcode.Errorf(errcode.Unsupported, "a standby has no consumers: run them at its source")
	case h.Validate() != nil:
		return nil, h.Validate()
	case !exists:
		return nil, errcode.Errorf(errcode.Invalid, "the cluster has no transactions in a keyspace %.100q", name)
	case h.Position == 0 || inFuture(h.Position, at):
		return nil, errcode.Errorf(errcode.Invalid, "a consumer cannot be at timestamp %d", h.Position)
	case h.Position < oldest:
		return nil, errcode.Errorf(errcode.TooOld, "consumer %q is at timestamp %d, but because of a gc or a restore the "+
			"changes are complete only after %d: delete the consumer, read its keys again, and watch from that read",
			h.Name, h.Position, oldest)
	}
	return t.saveConsumer(consumer{Hold: h, Keyspace: name, Space: in})
}

// saveConsumer saves a record. Before a new one, it deletes those of deleted keyspaces.
func (t *Term) saveConsumer(c consumer) (*Save, error) {
	key := consumerKey(c.Space, c.Name)
	old, known := t.consumers.byKey[key]
	if old == c {
		return nil, nil
	}
	var orphans []string
	if !known {
		var present []consumer
		present, orphans = t.listConsumers()
		all := len(present)
		own := len(slices.DeleteFunc(present, func(other consumer) bool { return other.Space != c.Space }))
		if all >= maxConsumers || own >= maxConsumersOfKeyspace {
			return nil, errcode.Errorf(errcode.Invalid, "a keyspace can have %d consumers, and a cluster %d: "+
				"delete one with `shoal ctl consumer delete`", maxConsumersOfKeyspace, maxConsumers)
		}
		orphans = orphans[:min(len(orphans), maxForgotten)]
	}
	ops := []Op{{key, mustJSON(c)}}
	for _, orphan := range orphans {
		ops = append(ops, Op{Key: orphan})
	}
	return &Save{Ops: ops, take: func(time.Time) {
		t.consumers.byKey[key] = c
		for _, orphan := range orphans {
			delete(t.consumers.byKey, orphan)
		}
	}}, nil
}

// ForgetConsumer ends the hold of a consumer. It returns nil if there is none.
func (t *Term) ForgetConsumer(keyspaceName, name string) *Save {
	in, exists := t.txnSpaces()[keyspaceName]
	key := consumerKey(in, name)
	if _, known := t.consumers.byKey[key]; !exists || !known {
		return nil
	}
	return &Save{Ops: []Op{{Key: key}}, take: func(time.Time) { delete(t.consumers.byKey, key) }}
}

// Consumers returns the consumers of all keyspaces.
func (t *Term) Consumers(at Now) []api.Consumer {
	present, _ := t.listConsumers()
	shown := make([]api.Consumer, len(present))
	for i, c := range present {
		lag, state := t.judgeConsumer(c, at)
		shown[i] = api.Consumer{Keyspace: c.Keyspace, Hold: c.Hold, LagSeconds: int64(lag / time.Second), State: state}
	}
	return shown
}

// judgeConsumer returns the lag and the state of a consumer. A recent jump of the timestamps is no lag.
func (t *Term) judgeConsumer(c consumer, at Now) (time.Duration, api.ConsumerState) {
	lag := max(0, timestamp.Elapsed(c.Position, at.Timestamp)-t.jumps.sum)
	switch hold := time.Duration(c.HoldSeconds) * time.Second; {
	case c.Position < max(t.consumers.held.Oldest(c.Space, t.safe.txn), t.Origin(c.Keyspace).Since):
		return lag, api.ConsumerLost
	case lag > hold:
		return lag, api.ConsumerExpired
	case lag > hold/2:
		return lag, api.ConsumerBehind
	}
	return lag, api.ConsumerHeld
}

// heldAt returns the Held for the next txn safe point, and the changes that make it durable.
func (t *Term) heldAt(txn uint64, at Now) (registration.Held, []Op) {
	var next registration.Held
	hold := func(in keyspace.Space, point uint64) {
		if next == nil {
			next = make(registration.Held)
		}
		next[in] = min(point, next.Oldest(in, txn))
	}
	// A keyspace stays listed until every store knows that its hold has ended. Otherwise one store would delete
	// its versions while another store still accepts feeds that need them.
	for in, point := range t.consumers.held { // order-free: fills a map
		if point < t.safe.txn || t.HeardPoint() < t.safe.txn {
			hold(in, txn)
		}
	}
	present, _ := t.listConsumers()
	for _, c := range present {
		_, state := t.judgeConsumer(c, at)
		if c.Position < txn && (state == api.ConsumerHeld || state == api.ConsumerBehind) {
			hold(c.Space, c.Position)
		}
	}
	if maps.Equal(next, t.consumers.held) {
		return next, nil
	}
	return next, []Op{{heldKey, mustJSON(next)}}
}

// recoveredHeld restores the latest Held that a store has recorded. It lasts until the next gc, so consumers
// have time to report again.
func recoveredHeld(records []registration.Record) []Op {
	var latest registration.Cluster
	for _, r := range records {
		if r.Heard.TxnSafePoint > latest.TxnSafePoint {
			latest = r.Heard
		}
	}
	if len(latest.Held) == 0 {
		return nil
	}
	return []Op{{heldKey, mustJSON(latest.Held)}}
}
