package machine

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A keyspace is deleted in three steps. Each is one Save, so the next leader continues with the next step:
//
//	archive  the state becomes ARCHIVED, and the keyspace's grants are removed. Stores reject all its requests
//	purge    when all stores confirm this, its ID joins the deleted ones. The leaders of its regions then
//	         delete the keys through their raft logs (package kv/storage/purge)
//	forget   when all stores report that they have none of its keys, its placement rules and its record are
//	         removed. The name is free, and its regions can be merged
//
// Without the confirmation, a store that has not heard of the deletion would answer "not found" for a key
// that it has acknowledged.
//
// The ID remains in the set of deleted ones. So no other keyspace gets it, stores continue to reject old
// clients, and they delete keys that appear later, for example with a store that was away.

// deletedKey holds the IDs of the deleted keyspaces.
const deletedKey = "raft/deleted_keyspaces"

// archiveKeyspace begins the deletion. Grants name their keyspace, so a later one with the same name would
// inherit those that remained.
func (t *Term) archiveKeyspace(s *api.Keyspace, at Now) (*Save, error) {
	switch {
	case s.State == api.KeyspaceEnabled:
		return nil, errors.Errorf("keyspace %q is enabled: stop its programs with `shoal ctl keyspace disable %s` first",
			s.Name, s.Name)
	case t.data != registration.KeyspaceData || t.dataChanges():
		return nil, errors.New("the cluster has no keyspaces, or is about to change its kind of data")
	}
	next := api.Keyspace{
		ID: s.ID, Name: s.Name, State: api.KeyspaceArchived, CreatedAt: s.CreatedAt, StateChangedAt: at.Wall.Unix(),
	}
	table := t.access
	table.Grants = slices.DeleteFunc(slices.Clone(table.Grants), func(g access.Grant) bool { return g.Keyspace == s.Name })
	if len(table.Grants) == 0 {
		table.Mode = access.Open // it was not enforced, because no grant for admin is left
	}
	ops := []Op{keyspaceOp(next)}
	if len(table.Grants) != len(t.access.Grants) {
		ops = append(ops, accessOp(table))
	}
	return &Save{Ops: ops, take: func(time.Time) {
		t.spaces.put(&next)
		t.access = table
	}}, nil
}

// DeletionWaitsFor describes what the deletion of an archived keyspace waits for; empty if nothing.
//
// A silent store may be cut off only from the scheduler, and still serve. So the keys stay until it is
// down. The last step does not wait for it, because it deletes its keys whenever it returns.
func (t *Term) DeletionWaitsFor(id uint32, at Now) string {
	purging, confirmed := t.spaces.deleted.Has(id), false
	downAfter := time.Duration(t.settings.config.MaxStoreDownTime)
	for _, s := range t.Cluster.Stores() {
		switch {
		case !purging && slices.Contains(s.Self.Archived, id), purging && slices.Contains(s.Self.Purged, id):
			confirmed = true
		case purging && !s.Silent(at.Now):
			return fmt.Sprintf("store %d at %s still has keys of it", s.ID(), s.Meta.Address)
		case !s.Silent(at.Now):
			return fmt.Sprintf("store %d at %s has not confirmed yet that it rejects it", s.ID(), s.Meta.Address)
		case !purging && s.MayComeBack() && s.Silence(at.Now) <= downAfter:
			return fmt.Sprintf("store %d at %s does not report, and may still serve it: start the store, or wait until it "+
				"has been silent for %v (max-store-down-time)", s.ID(), s.Meta.Address, downAfter)
		}
	}
	if !confirmed {
		return "no store reports"
	}
	return ""
}

// StoresWithoutErasure returns the stores that cannot remove a deleted keyspace's data from their files.
func (t *Term) StoresWithoutErasure() (ids []uint64) {
	for _, s := range t.Cluster.Stores() {
		if s.Self.CannotErase && s.MayComeBack() {
			ids = append(ids, s.ID())
		}
	}
	return ids
}

// FinishDeleting performs the next step of a deletion, or returns nil. Call it every UpkeepEvery ticks.
func (t *Term) FinishDeleting(at Now) (*Save, error) {
	for _, id := range slices.Sorted(maps.Keys(t.spaces.byID)) {
		s := t.spaces.byID[id]
		if s.State != api.KeyspaceArchived || t.DeletionWaitsFor(id, at) != "" {
			continue
		}
		if !t.spaces.deleted.Has(id) {
			deleted := t.spaces.deleted.With(registration.IDRun{First: id, Last: id})
			return &Save{Ops: []Op{{deletedKey, mustJSON(deleted)}}, take: func(time.Time) { t.spaces.deleted = deleted }}, nil
		}
		// The rules stay if the others would leave its keys without a rule.
		if save, err := t.SetRules(Rules{Drop: t.rulesWithin(id)}); err == nil && save != nil {
			return save, nil
		}
		return &Save{Ops: []Op{{Key: keyspaceKey(id)}}, take: func(time.Time) {
			delete(t.spaces.byID, id)
			t.spaces.divide()
			t.now = at
			t.noteKeyspace(s.Name, "is deleted")
		}}, nil
	}
	return nil, nil
}

// rulesWithin returns the names of placement rules that apply only to keys of a keyspace, as many as fit into
// one Save.
func (t *Term) rulesWithin(id uint32) (names []string) {
	for _, r := range t.settings.ruleList() {
		for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
			start, end := keyspace.Range(mode, id)
			if bytes.Compare(start, r.StartKey) <= 0 && len(r.EndKey) > 0 && bytes.Compare(r.EndKey, end) <= 0 {
				names = append(names, r.Name())
			}
		}
	}
	return names[:min(len(names), maxForgotten)]
}
