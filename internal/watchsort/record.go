package watchsort

import (
	"encoding/binary"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// A record in a file has the commit timestamp as its key. Its value has the other fields in the order of
// Change. A flag precedes each slice, because an empty old value differs from none.

func records(changes []Change) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		var key, b []byte
		for i := range changes {
			c := &changes[i]
			key, b = binary.BigEndian.AppendUint64(key[:0], c.CommitTS), b[:0]
			for _, field := range [][]byte{c.Key, c.Value, c.Old} {
				b = protowire.AppendBytes(appendFlag(b, field != nil), field)
			}
			if b = binary.BigEndian.AppendUint64(appendFlag(b, c.Deleted), c.StartTS); !yield(key, b) {
				return
			}
		}
	}
}

func appendFlag(b []byte, set bool) []byte { return append(b, byte(protowire.EncodeBool(set))) }

func decode(commitTS uint64, b []byte) Change {
	c := Change{CommitTS: commitTS}
	for _, field := range []*[]byte{&c.Key, &c.Value, &c.Old} {
		data, n := protowire.ConsumeBytes(b[1:])
		if b[0] != 0 {
			*field = data[:len(data):len(data)]
		}
		b = b[1+n:]
	}
	c.Deleted, c.StartTS = b[0] != 0, binary.BigEndian.Uint64(b[1:])
	return c
}
