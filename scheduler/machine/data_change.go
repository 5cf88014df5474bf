package machine

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// An emptied cluster can change its kind of data. During the change no store serves any data:
//
//	close   every store learns of the change, and rejects all requests. When those in progress must have ended,
//	        it checks whether one of its replicas has data, or an entry in its log that may add some
//	merge   regions that begin at raw keys are merged, because transactions' keys have another form
//	open    the cluster has no kind of data any more, and its next write determines it
//
// If a store has data, or does not answer in time, the cluster keeps the old kind.

// emptyingKey holds the number of the attempt in progress.
const emptyingKey = "raft/emptying"

// emptyingTimeout limits an attempt, because the cluster serves nothing until its end.
const emptyingTimeout = 5 * time.Minute

// dataChange is an attempt to change the cluster's kind of data; number is 0 if there is none.
type dataChange struct {
	number uint64
	since  time.Time
	// waits is what the attempt waits for, and failed the reason why the last one failed.
	waits, failed string
}

func (e *dataChange) load(value []byte) error { return json.Unmarshal(value, &e.number) }

// ForgetData begins to give up the kind of data of a cluster that was emptied. It returns nil if an attempt
// is in progress.
func (t *Term) ForgetData(at Now) (*Save, error) {
	switch {
	case !t.Bootstrapped():
		return nil, ErrNotBootstrapped
	case t.emptying.number != 0:
		return nil, nil
	case t.reserving.number != 0:
		return nil, errors.New("the cluster changes to one with keyspaces: try again in a minute")
	case slices.ContainsFunc(t.Keyspaces(), func(k api.Keyspace) bool { return k.State == api.KeyspaceArchived }):
		return nil, errors.New("a keyspace is being deleted: try again when `shoal ctl keyspace list` no longer shows it")
	case t.data == "":
		return nil, errors.New("the cluster holds no kind of data: its first write decides")
	}
	number := uint64(at.Wall.UnixNano())
	return &Save{
		Ops:  []Op{{emptyingKey, mustJSON(number)}},
		take: func(now time.Time) { t.reserving.failed, t.emptying = "", dataChange{number: number, since: now} },
	}, nil
}

// DataState returns the kind of data, and the state of the present or last attempt to change it.
func (t *Term) DataState() api.Data {
	d := api.Data{Kind: t.data, Changing: t.emptying.number != 0}
	d.WaitsFor = cmp.Or(t.emptying.waits, t.reserving.waits)
	d.Failed = cmp.Or(t.emptying.failed, t.reserving.failed)
	if t.reserving.number != 0 {
		d.Becomes = registration.KeyspaceData
	}
	return d
}

// dataChanges reports whether an attempt to change the kind of data is in progress. Then data must not move
// from a store that has not reported yet to one that has.
func (t *Term) dataChanges() bool { return t.emptying.number != 0 || t.reserving.number != 0 }

// FinishForgetting advances an attempt. Call it every UpkeepEvery ticks.
func (t *Term) FinishForgetting(at Now) (*Save, error) {
	e := &t.emptying
	if e.number == 0 {
		return nil, nil
	}
	full, waits := t.askedStores(e.number)
	if full != nil {
		return t.open(t.data, fmt.Sprintf("store %d still has data in %s: delete all keys, and old versions of transactions' keys, first",
			full.ID(), cmp.Or(full.Self.FullIn, "some column family"))), nil
	}
	if e.waits = waits; waits == "" {
		e.waits = t.mergeRaw(at)
	} else {
		e.waits += " that it is empty"
	}
	switch {
	case e.waits == "" && at.Now.Sub(e.since) < registration.MinEmptying:
		e.waits = "the gateways need some seconds to learn of the change"
	case e.waits == "":
		return t.open("", ""), nil
	case at.Now.Sub(e.since) > emptyingTimeout:
		return t.open(t.data, e.waits), nil
	}
	return nil, nil
}

// askedStores returns a store that has data which prevents an attempt, or a description of a store that has
// not reported yet.
func (t *Term) askedStores(number uint64) (full *cluster.Store, waits string) {
	for _, s := range t.Cluster.Stores() {
		switch {
		case !s.MayComeBack() || s.Self.Emptied == number:
		case s.Self.Full == number:
			return s, ""
		default:
			waits = fmt.Sprintf("store %d at %s has not reported yet", s.ID(), s.Meta.Address)
		}
	}
	return nil, waits
}

// open ends an attempt. The stores then serve this kind of data, or any kind if it is empty.
func (t *Term) open(kind registration.Data, failed string) *Save {
	save := &Save{
		Ops:  []Op{{Key: emptyingKey}, dataOp(kind)},
		take: func(time.Time) { t.data, t.emptying = kind, dataChange{failed: failed} },
	}
	if kind == "" { // the client that ran gc may not do so for the next data
		save.Ops = append(save.Ops, noCollector()...)
		save.take = func(time.Time) { t.data, t.emptying, t.collector = kind, dataChange{}, nil }
	}
	return save
}

// mergeRaw merges the regions that begin at raw keys into those before them. It returns a description of the
// last one that remains, or an empty text.
func (t *Term) mergeRaw(at Now) (left string) {
	t.now = at
	for _, r := range t.Cluster.Scan(nil, nil, 0) {
		start := r.Meta.StartKey
		if len(start) == 0 || encoded(start) {
			continue
		}
		left = fmt.Sprintf("region %d, which begins at the raw %q, is to be merged with the one before it",
			r.ID(), userdata.Key(start))
		before := t.Cluster.RegionBefore(start)
		if ops := t.Schedule.Operators(); before == nil || ops.Has(r.ID()) || ops.Has(before.ID()) {
			continue
		}
		if err := t.Schedule.MergeRegions(r.ID(), before.ID(), at.Now); err != nil {
			left += ": " + err.Error()
		}
	}
	return left
}
