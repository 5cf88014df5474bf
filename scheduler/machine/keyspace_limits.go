package machine

import (
	"bytes"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Stores enforce the limits of a keyspace, but only the scheduler knows its size. So the scheduler decides
// whether a keyspace is full, saves this verdict, and sends it to the stores. A new leader knows no sizes
// until the regions have reported: without the saved verdict, each election would open a full keyspace.

const (
	// reopenPercent is the part of its quota below which a full keyspace accepts writes again. Sizes are
	// estimates, so a single threshold would open and close the keyspace all the time.
	reopenPercent = 95
	// A keyspace with limits is fragmented if it has spareRegions more regions than one for each smallRegion
	// bytes. Each region costs memory and heartbeats, even if it is empty.
	spareRegions = 1000
	smallRegion  = 32 << 20
)

// LimitKeyspace changes limits of a keyspace. Unlike its state, those of the default keyspace can be changed.
func (t *Term) LimitKeyspace(name string, change api.LimitKeyspace) (*Save, error) {
	var next api.Keyspace
	if all := t.Keyspaces(); name == keyspace.DefaultName && len(all) > 0 {
		next = all[0]
	} else if name == keyspace.DefaultName {
		return nil, errors.New("this cluster holds data of API version 1, and has no keyspaces")
	} else if s, err := t.changeableKeyspace(name); err != nil {
		return nil, err
	} else {
		next = *s
	}
	old := next.Limits
	if next.Limits = change.Apply(old); next.Limits == old {
		return nil, nil
	}
	if next.Limits.Space != old.Space {
		next.Full = false // it was a verdict on another quota
	}
	return t.saveKeyspace(t.judged(next)), nil
}

// KeyspaceUsage adds up the reports of a keyspace's regions.
func (t *Term) KeyspaceUsage(id uint32) (u api.KeyspaceUsage) {
	for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
		start, end := keyspace.Range(mode, id)
		at := start
		for _, r := range t.Cluster.Scan(start, end, 0) {
			if bytes.Compare(r.Meta.StartKey, start) < 0 || len(r.Meta.EndKey) == 0 || bytes.Compare(r.Meta.EndKey, end) > 0 {
				continue // it is not divided at the boundary yet, and has others' keys
			}
			u.Size, u.Keys, u.Regions = u.Size+r.Load.Size, u.Keys+r.Load.Keys, u.Regions+1
			u.Partial = u.Partial || r.Leader == nil || !bytes.Equal(at, r.Meta.StartKey)
			at = r.Meta.EndKey
		}
		u.Partial = u.Partial || !bytes.Equal(at, end)
	}
	return u
}

// judged returns a keyspace with the verdicts that its present usage justifies.
func (t *Term) judged(k api.Keyspace) api.Keyspace {
	if k.Limits == (registration.KeyspaceLimits{}) {
		k.Full, k.Fragmented = false, false
		return k
	}
	u := t.KeyspaceUsage(k.ID)
	switch quota := k.Limits.Space; {
	case quota == 0:
		k.Full = false
	case u.Size >= quota:
		k.Full = true
	case !u.Partial && u.Percent(quota) < reopenPercent:
		k.Full = false
	}
	if !u.Partial {
		k.Fragmented = uint64(u.Regions) >= spareRegions+u.Size/smallRegion
	}
	return k
}

// JudgeKeyspaces saves the verdicts that have changed. Call it every UpkeepEvery ticks.
func (t *Term) JudgeKeyspaces(at Now) (*Save, error) {
	var changed []api.Keyspace
	save := &Save{}
	for _, k := range t.Keyspaces() {
		next := t.judged(k)
		if (next.Full != k.Full || next.Fragmented != k.Fragmented) && len(changed) < maxForgotten {
			changed, save.Ops = append(changed, next), append(save.Ops, keyspaceOp(next))
		}
	}
	if len(changed) == 0 {
		return nil, nil
	}
	save.take = func(time.Time) {
		t.now = at
		for _, k := range changed {
			if k.Full != t.spaces.byID[k.ID].Full {
				t.noteKeyspace(k.Name, map[bool]string{true: "is full", false: "accepts writes again"}[k.Full])
			}
			t.spaces.byID[k.ID] = &k
		}
	}
	return save, nil
}

func (t *Term) noteKeyspace(name, what string) {
	t.note(Event{Kind: KeyspaceChanged, Text: "keyspace " + name + " " + what})
}
