package closed

import (
	"bytes"
	"math"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage"
)

// A lock of a transaction that writes limits its region's closed timestamp, because the transaction may still
// commit. To keep all locks in memory would be simple, but one large or forgotten transaction could use all
// of it. So a Leader keeps only the holder, the lock with the least limit. While the holder is unchanged, the
// timestamp cannot pass it, and the other locks do not matter. If several locks have this limit, the holder
// is the last one, because transactions remove their locks in the order of their keys: then the locks of a
// large transaction are searched only a few times.
//
// An iterator over the locks of a busy region crosses the tombstones of all its recent transactions, at each
// tick. So if the request executor can list the few keys that may be locked (T16), the search reads only
// these.

// Holder is the lock that holds a region's closed timestamp back.
type Holder struct {
	// Key is the lock's stored key.
	Key []byte
	// StartTS is the transaction's start, and TTL the lock's lifetime in ms, counted from it.
	StartTS, TTL uint64
	// limit is the greatest timestamp at or below which the transaction cannot commit.
	limit uint64
}

// Expired reports whether the lock's lifetime has ended at a timestamp. The transaction may live longer: only
// the lock on its primary key is renewed.
func (h *Holder) Expired(now uint64) bool {
	return keys.Physical(h.StartTS)+h.TTL < keys.Physical(now)
}

// limitOf returns the greatest timestamp at or below which the lock's transaction cannot commit. Locks that
// change no data have no limit.
func limitOf(l *keys.Lock) uint64 {
	if l.Kind != keys.KindPut && l.Kind != keys.KindDelete {
		return math.MaxUint64
	}
	return max(l.StartTS, max(l.MinCommitTS, 1)-1)
}

// maxLocks is the number of locks that a tick searches in one region. More are searched in the background.
const maxLocks = 10_000

// search visits up to limit locks of [from, end), and returns the one with the least limit, or least, which
// may be nil. next is where the search continues; nil means that it is complete.
func search(snap engine.Snapshot, from, end []byte, limit int, least *Holder) (_ *Holder, next []byte, err error) {
	it, err := snap.NewIterator(engine.Lock, engine.IterOptions{Lower: from, Upper: end})
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if failed := it.Close(); err == nil {
			err = failed // a failed iterator looks like an exhausted one
		}
	}()
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		if limit--; limit < 0 {
			return least, bytes.Clone(it.Key()), nil
		}
		if least, err = lesser(least, it.Key(), it.Value()); err != nil {
			return nil, nil, err
		}
	}
	return least, nil, nil
}

// isListOf reports whether a list belongs to a region's present leadership. An earlier one lacks the locks
// that another leader, or another region, has written.
func isListOf(list storage.LockList, led machine.Led) bool {
	return list.Term == led.Term && list.Version == led.Region.RegionEpoch.GetVersion()
}

// searchListed returns the lock with the least limit among the listed keys of a region, or nil.
func searchListed(snap engine.Snapshot, listed [][]byte, r *metapb.Region) (least *Holder, err error) {
	inRegion := keyrange.Range{Start: r.StartKey, End: r.EndKey}
	for _, key := range listed {
		value, err := snap.Get(engine.Lock, key)
		if err != nil {
			return nil, err
		}
		if value == nil || !inRegion.Contains(key) {
			continue
		}
		if least, err = lesser(least, key, value); err != nil {
			return nil, err
		}
	}
	return least, nil
}

// lesser returns the holder among least, which may be nil, and the lock of a later key.
func lesser(least *Holder, key, lock []byte) (*Holder, error) {
	l, err := keys.DecodeLock(lock)
	if err != nil {
		return nil, err
	}
	if at := limitOf(&l); at < math.MaxUint64 && (least == nil || at <= least.limit) {
		return &Holder{bytes.Clone(key), l.StartTS, l.TTL, at}, nil
	}
	return least, nil
}

// holds reports whether the lock is in a snapshot and has the same limit. It updates the lock's lifetime.
func (h *Holder) holds(snap engine.Snapshot) (bool, error) {
	value, err := snap.Get(engine.Lock, h.Key)
	if err != nil || value == nil {
		return false, err
	}
	l, err := keys.DecodeLock(value)
	if err != nil || l.StartTS != h.StartTS || limitOf(&l) != h.limit {
		return false, err
	}
	h.TTL = l.TTL
	return true, nil
}
