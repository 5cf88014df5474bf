package disk

import (
	"bytes"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Rot has the values that were changed on a disk without an error: they pass all checksums. Ledgers count
// such a value as the former one. Otherwise every check of the replicas would report the fault, which no
// store can prevent, before the stores have repaired it.
type Rot struct {
	former map[uint64]uint64 // the hashes of the former pairs, by those of the changed ones
}

// soundHash returns the hash of a pair as if its value had never changed.
func (r *Rot) soundHash(hash uint64) uint64 {
	if r != nil {
		if former, ok := r.former[hash]; ok {
			return former
		}
	}
	return hash
}

// RotMark replaces one byte of a value's padding.
const RotMark = ','

// Rot changes the value of a raw key, and reports whether it has. It needs a value with padding that has not
// changed yet: Rotten cannot distinguish the replicas with one change from those with two. It also needs a
// working sync. After a failed sync, the change could survive although Rot has returned false. A later call
// could then make the same change on a second disk, and both wrong replicas would outvote the right one.
func (d *Disk) Rot(key []byte) bool {
	value := d.valueOf(key)
	at := bytes.Index(value, []byte(".."))
	if at < 0 || d.Rotten(key) || d.State.Failed() || d.failsStateSyncs {
		return false
	}
	id := append([]byte{byte(engine.Default)}, key...)
	former := d.Spoilt.soundHash(hashOf(id, value))
	value[at+1] = RotMark
	if d.Spoilt.former == nil {
		d.Spoilt.former = make(map[uint64]uint64)
	}
	d.Spoilt.former[hashOf(id, value)] = former
	b := d.State.NewBatch()
	b.Put(engine.Default, key, value)
	return b.Commit(true) == nil
}

// Rotten reports whether the value of a raw key is a changed one, here or on the disk from which it came.
func (d *Disk) Rotten(key []byte) bool { return bytes.IndexByte(d.valueOf(key), RotMark) >= 0 }

func (d *Disk) valueOf(key []byte) []byte {
	snap := d.State.NewSnapshot()
	defer func() { _ = snap.Close() }()
	value, err := snap.Get(engine.Default, key)
	if err != nil {
		return nil // a failed disk
	}
	return bytes.Clone(value)
}
