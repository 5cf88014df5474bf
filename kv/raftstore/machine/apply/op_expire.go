package apply

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
)

// Expire deletes raw values that have expired. The caller found them expired in a snapshot, but before the
// deletion is applied a client may write a new value to the key, which must stay. So the deletion contains a
// bound: a second that had passed when it was proposed. When the entry is applied, each replica compares the
// bound with the values in its engine. The result is the same on all replicas, and no clock is read.
//
// check    raftkv, as for any write.
// propose  proposeWaiting, in an entry of its own, so that no other write comes between the stored values and
//          the comparison.
// apply    lookup: the batch so far is committed, and the shell reads when the stored values expire. Then
//          applyExpire, in a batch of its own, checks version and keys as for any write, and deletes the
//          values that are expired at the bound.
// after    Nothing. The next search for expired values finds those that have stayed.

// lookup returns the keys whose expiry must be known before the entry can be applied. It returns nil for all
// other entries, and for one that applyEntry will reject.
func (a *applier) lookup(e *eraftpb.Entry) (wanted []StoredKey) {
	if e.EntryType != eraftpb.EntryType_EntryNormal || len(e.Data) < 2 || entry.Kind(e.Data[1]) != entry.Expire {
		return nil
	}
	err := entry.Decode(e.Data, func(c entry.Part) error {
		return entry.DecodeOps(c.Body, func(_ entry.Op, cf engine.CF, key, bound []byte) error {
			wanted = append(wanted, StoredKey{CF: cf, Key: key, Layout: keys.BoundLayout(bound)})
			return nil
		})
	})
	if err != nil {
		return nil
	}
	return wanted
}

// applyExpire deletes the expired values.
func (a *applier) applyExpire(c *entry.Part, batch engine.Batch) error {
	if err := a.checkKeys(c.Body); err != nil {
		return err
	}
	i, gone := 0, []StoredKey(nil)
	err := entry.DecodeOps(c.Body, func(op entry.Op, cf engine.CF, key, value []byte) error {
		bound, err := keys.DecodeBound(value)
		if err != nil || op != entry.DeleteExpired {
			return errors.Annotatef(entry.ErrMalformed, "op %d with a value of %d bytes among deletions of expired values",
				op, len(value))
		}
		if keys.Expired(a.expiries[i], bound) {
			gone = append(gone, StoredKey{CF: cf, Key: key})
		}
		i++
		return nil
	})
	if err != nil {
		return err // a rejected part changes nothing
	}
	for _, k := range gone {
		batch.Delete(k.CF, k.Key)
	}
	a.results.Deletes += uint64(len(gone))
	return nil
}
