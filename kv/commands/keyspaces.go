package commands

import (
	"bytes"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Restrictions are what the scheduler has told a store about keyspaces: which are disabled or deleted, and
// which have limits. They also have the cluster's fence (fence.go). A store registers before it serves, so
// they hold from its first request on.
type Restrictions struct {
	// Now reads a monotonic clock.
	Now func() time.Duration
	// Refused counts a request that a limit of a keyspace has rejected. It may be nil.
	Refused func(keyspace string, limit Limit)

	table atomic.Pointer[KeyspaceTable]
	fence atomic.Pointer[Fence]
}

// KeyspaceTable is the immutable content of Restrictions. nil restricts nothing.
type KeyspaceTable struct {
	// restricted are the keyspaces that are disabled or have limits, by ID.
	restricted []registration.Keyspace
	deleted    registration.KeyspaceIDs
	// closed has the errors of the disabled keyspaces.
	closed map[uint32]error
	quotas map[uint32]*quota
}

// Table returns the present restrictions. It returns the same pointer until they change.
func (r *Restrictions) Table() *KeyspaceTable {
	if r == nil {
		return nil
	}
	return r.table.Load()
}

// Hear uses an answer of the scheduler.
func (r *Restrictions) Hear(c *registration.Cluster) {
	r.hearFence(c.Fence)
	next := &KeyspaceTable{deleted: c.Deleted(), closed: make(map[uint32]error), quotas: make(map[uint32]*quota)}
	for _, k := range c.Keyspaces {
		if k.Disabled || k.Limits != (registration.KeyspaceLimits{}) {
			next.restricted = append(next.restricted, k)
		}
	}
	if len(next.restricted)+len(next.deleted) == 0 {
		r.table.Store(nil)
		return
	}
	old := r.table.Load()
	if old == nil {
		old = &KeyspaceTable{}
	}
	if slices.Equal(old.restricted, next.restricted) && slices.Equal(old.deleted, next.deleted) {
		return
	}
	for _, k := range next.restricted {
		switch {
		case k.Archived:
			next.closed[k.ID] = &request.KeyspaceDeletedError{ID: k.ID}
		case k.Disabled:
			next.closed[k.ID] = &request.KeyspaceDisabledError{Name: k.Name}
		default:
			next.quotas[k.ID] = r.newQuota(k, old.quotas[k.ID])
		}
	}
	r.table.Store(next)
}

// Archived returns the keyspaces that are being deleted. The store rejects all their requests.
func (t *KeyspaceTable) Archived() (ids []uint32) {
	if t == nil {
		return nil
	}
	for _, k := range t.restricted {
		if k.Archived {
			ids = append(ids, k.ID)
		}
	}
	return ids
}

// Full reports whether a key, or the stored form of a key, belongs to a keyspace that has used up its quota.
func (t *KeyspaceTable) Full(key []byte) bool {
	id, ok := keyspace.IDOf(key)
	return ok && t != nil && t.quotas[id] != nil && t.quotas[id].Full
}

// CheckKept returns an error for a key of a keyspace that is deleted, or is being deleted. Any part of its
// keys may be missing, so even the answers that a disabled keyspace still gives could be wrong: a committed
// transaction would seem rolled back, and a backup would seem complete.
func (t *KeyspaceTable) CheckKept(key []byte) error {
	err := t.checkKey(key)
	if _, deleted := err.(*request.KeyspaceDeletedError); deleted {
		return err
	}
	return nil
}

// checkKey returns an error for a key of a keyspace that is disabled or deleted.
func (t *KeyspaceTable) checkKey(key []byte) error {
	if t == nil {
		return nil
	}
	id, ok := keyspace.IDOf(key)
	switch {
	case !ok:
		return nil
	case t.deleted.Has(id):
		return &request.KeyspaceDeletedError{ID: id}
	}
	return t.closed[id]
}

// checkRange returns an error for a range with keys of a disabled keyspace, or one that begins in a deleted
// keyspace. It may cross deleted ones, or no program could ever scan all keyspaces again.
func (t *KeyspaceTable) checkRange(r request.KeyRange) error {
	if err := t.checkKey(r.Start); err != nil || t == nil || len(t.closed) == 0 {
		return err
	}
	for _, k := range t.restricted {
		if !k.Disabled {
			continue
		}
		for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
			start, end := keyspace.Prefix(mode, k.ID), keyspace.Prefix(mode, k.ID+1)
			if bytes.Compare(r.Start, end) < 0 && (len(r.End) == 0 || bytes.Compare(start, r.End) < 0) {
				return t.closed[k.ID]
			}
		}
	}
	return nil
}
