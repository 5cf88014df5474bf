package sim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	control "github.com/shoal-kv/shoal/scheduler/machine"
)

// This file checks quotas and deletions of keyspaces (tenant.go).

// checkAdmission checks a store's decision about a request. err is nil if it serves the request.
func (x *tenant) checkAdmission(s *store, req request.Request, err error) {
	if req.GetContext().GetApiVersion() != keyspace.V2 {
		return
	}
	id := req.GetContext().GetKeyspaceId()
	_, puts := req.(*kvrpcpb.RawPutRequest)
	_, prewrites := req.(*kvrpcpb.PrewriteRequest)
	full := slices.ContainsFunc(s.cluster.Keyspaces, func(k registration.Keyspace) bool { return k.ID == id && k.Full })
	silent, doomed := x.doomed[id]
	var refused *request.KeyspaceFullError
	switch {
	case errors.As(err, &refused) && (!full || !puts && !prewrites):
		x.c.violate("store %d refuses a %T of keyspace %d because of a quota", s.id, req, id)
	case err == nil && full && puts:
		x.c.violate("store %d accepts a put although it knows that keyspace %d is full", s.id, id)
	case err == nil && doomed && !slices.Contains(silent, s.id) && !s.replaced():
		x.c.violate("store %d serves keyspace %d, whose keys other stores may have deleted", s.id, id)
	}
}

// upkeep performs the schedulers' steps for keyspaces, and checks them.
func (x *tenant) upkeep(t *schedulerTerm) {
	t.change(func(at control.Now) (*control.Save, error) {
		save, err := t.m.JudgeKeyspaces(at)
		if save != nil {
			x.checkVerdict(t.m, save)
		}
		return save, err
	}, func(error) {})
	t.change(func(at control.Now) (*control.Save, error) {
		for _, k := range t.m.Keyspaces() {
			if k.State != api.KeyspaceArchived || t.m.DeletionWaitsFor(k.ID, at) != "" {
				continue
			}
			silent := x.doomed[k.ID]
			for _, s := range t.m.Cluster.Stores() {
				if s.Silent(at.Now) {
					silent = append(silent, s.ID())
				} else if !slices.Contains(silent, s.ID()) {
					x.checkRejects(x.c.storeWith(s.ID()), k.ID)
				}
			}
			x.doomed[k.ID] = silent
		}
		return t.m.FinishDeleting(at)
	}, func(error) {})
}

// checkRejects reports a running store that would still serve a keyspace whose keys may now be deleted.
func (x *tenant) checkRejects(s *store, id uint32) {
	if s == nil || !s.p.Up() || s.front == nil || s.replaced() {
		return
	}
	if s.front.gate.Restrictions.Table().CheckKept(keyspace.Prefix(keyspace.Raw, id)) == nil {
		x.c.violate("the keys of keyspace %d may be deleted, and store %d does not know of its deletion", id, s.id)
	}
}

// checkVerdict reports a scheduler that opens a full keyspace before it knows the sizes of its regions.
func (x *tenant) checkVerdict(m *control.Term, save *control.Save) {
	for _, k := range m.Keyspaces() {
		start, end := keyspace.Range(keyspace.Raw, k.ID)
		unheard := slices.ContainsFunc(m.Cluster.Scan(start, end, 0), func(r *cluster.Region) bool { return r.Leader == nil })
		if k.Full && unheard && !bytes.Contains(save.Ops[0].Value, []byte(`"full":true`)) {
			x.c.violate("a scheduler opens the full keyspace %d before all its regions have reported", k.ID)
		}
	}
}

// leftover describes a key of the tenant's deleted keyspaces that a store still has; empty if there is none.
func (x *tenant) leftover() string {
	if x == nil || len(x.ids) == 0 {
		return ""
	}
	for _, s := range x.c.stores {
		if !s.p.Up() {
			continue
		}
		snap := s.disk.State.NewSnapshot()
		defer func() { x.c.must(snap.Close()) }()
		for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
			for _, cf := range engine.DataCFs {
				it, err := snap.NewIterator(cf, engine.IterOptions{
					Lower: keyspace.Prefix(mode, x.ids[0]), Upper: []byte{byte(mode) + 1},
				})
				x.c.must(err)
				found := it.SeekGE(nil)
				x.c.must(it.Close())
				if found {
					return fmt.Sprintf("store %d still has keys of a deleted keyspace in column family %s", s.id, cf)
				}
			}
		}
	}
	return ""
}

// separates reports whether no region may grow across a stored key: a keyspace begins or ends there, unless
// the keyspaces on both sides are deleted.
func (c *Cluster) separates(key []byte) bool {
	if !c.cfg.Keyspaces || !keyspace.IsBoundary(key) {
		return false
	}
	if c.tenant == nil {
		return true
	}
	id, _ := keyspace.IDOf(key)
	_, before := c.tenant.doomed[id-1]
	_, behind := c.tenant.doomed[id]
	return !before || !behind
}
