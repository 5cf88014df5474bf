package machine

import (
	"fmt"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/registration"
)

// A cluster with transactions can change to one with keyspaces, while its clients of API version 1 continue.
// From then on, keys that begin with r or x belong to keyspaces, so there must be none of version 1:
//
//	look     each store looks for such keys. If it finds one, the attempt ends, and nothing has changed
//	reserve  each store rejects writes of such keys
//	check    when all stores do so, each one waits until its replicas have applied what their logs contain by
//	         then, and looks again
//	open     the cluster has keyspaces
//
// Without the second look, the cluster could change while a store still applies a write that another one has
// accepted. The change is one durable write of the scheduler, so a crash leaves either kind.

// reservingKey holds the number of the attempt in progress.
const reservingKey = "raft/reserving"

// ReserveKeyspaces begins to change the cluster to one with keyspaces. It returns nil if it has them, or if
// an attempt is in progress. An unused cluster has keyspaces at once.
func (t *Term) ReserveKeyspaces(at Now) (*Save, error) {
	switch {
	case !t.Bootstrapped():
		return nil, ErrNotBootstrapped
	case t.data == registration.KeyspaceData, t.reserving.number != 0:
		return nil, nil
	case t.emptying.number != 0:
		return nil, errors.New("the cluster is about to forget its kind of data: try again in a minute")
	case t.data == registration.RawData:
		return nil, errors.New("raw keys of API version 1 cannot become those of a keyspace in place: copy them into a keyspace of " +
			"another cluster (`shoal ctl kv export`, and there `shoal ctl kv import --keyspace`)")
	}
	if t.data == "" {
		ops, err := t.claimData(registration.KeyspaceData)
		if err != nil {
			return nil, err
		}
		return &Save{Ops: ops, take: func(time.Time) { t.data = registration.KeyspaceData }}, nil
	}
	number := uint64(at.Wall.UnixNano())
	return &Save{
		Ops: []Op{{reservingKey, mustJSON(number)}},
		take: func(now time.Time) {
			t.emptying.failed, t.reserving = "", dataChange{number: number, since: now}
		},
	}, nil
}

// reserved reports whether all stores reject writes of the keys that will belong to keyspaces. A store that
// registers later does so from its start.
func (t *Term) reserved() bool {
	if t.reserving.number == 0 {
		return false
	}
	for _, s := range t.Cluster.Stores() {
		if s.MayComeBack() && s.Self.Reserves != t.reserving.number {
			return false
		}
	}
	return true
}

// FinishReserving advances an attempt. Call it every UpkeepEvery ticks.
func (t *Term) FinishReserving(at Now) (*Save, error) {
	e := &t.reserving
	if e.number == 0 {
		return nil, nil
	}
	full, waits := t.askedStores(e.number)
	switch e.waits = waits; {
	case full != nil:
		return t.endReserving(t.data, fmt.Sprintf("store %d has %s: in a cluster with keyspaces, transactions of API version 1 "+
			"cannot use keys that begin with r or x. Delete them, and their old versions (`shoal ctl gc run --keep 0s`), "+
			"which the stores may take a few minutes to remove",
			full.ID(), full.Self.FullIn)), nil
	case waits == "":
		return t.endReserving(registration.KeyspaceData, ""), nil
	case at.Now.Sub(e.since) > emptyingTimeout:
		return t.endReserving(t.data, waits), nil
	}
	return nil, nil
}

// endReserving ends an attempt. In a cluster with keyspaces, the scheduler runs gc.
func (t *Term) endReserving(kind registration.Data, failed string) *Save {
	save := &Save{
		Ops:  []Op{{Key: reservingKey}, dataOp(kind)},
		take: func(time.Time) { t.data, t.reserving = kind, dataChange{failed: failed} },
	}
	if kind == registration.KeyspaceData {
		save.Ops = append(save.Ops, noCollector()...)
		save.take = func(time.Time) { t.data, t.reserving, t.collector = kind, dataChange{}, nil }
	}
	return save
}
