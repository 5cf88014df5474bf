package mvcc

import (
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
)

// These functions only fill the engine's cache. They ignore errors, because the read that follows meets them
// again.

// LoadRecord reads the newest record of a user's key.
func LoadRecord(snap engine.Snapshot, user []byte) { load(snap, user, false) }

// LoadValue reads the newest record of a user's key, and its value.
func LoadValue(snap engine.Snapshot, user []byte) { load(snap, user, true) }

func load(snap engine.Snapshot, user []byte, withValue bool) {
	records, err := snap.NewIterator(engine.Write, engine.IterOptions{KeyByKey: true})
	if err != nil {
		return
	}
	defer func() { _ = records.Close() }()
	key := keys.EncodeBytes(nil, user)
	if !records.SeekGE(keys.Version(key, keys.MaxTimestamp)) || !withValue {
		return
	}
	if w, err := keys.DecodeWrite(records.Value()); err == nil && w.Kind == keys.KindPut && w.Value == nil {
		_, _ = snap.Get(engine.Default, keys.Version(key, w.StartTS))
	}
}
