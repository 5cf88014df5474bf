package bulk

import (
	"sort"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/rpc"
)

// part is a number of consecutive rows in memory. It is smaller than a region, so that regions stay within
// their size limit. It keeps the rows as they are sent: a slice of Row would double the memory of short rows,
// and their encoding would be garbage of the same size again.
type part struct {
	messages []message
	// rows counts the rows, size is their memory, and last is the key of the last one.
	rows, size int
	last       []byte
	// block has room for the next pairs.
	block []byte
}

// message has consecutive rows with the same TTL or commit timestamp, as the field pairs of a batch.
type message struct {
	time  uint64
	pairs []byte
}

const (
	partBytes  = 32 << 20
	blockBytes = 1 << 20
	// messageBytes is the size at which a message ends, and messageCost its memory besides its pairs.
	messageBytes, messageCost = 256 << 10, 64
)

// add copies a row.
func (p *part) add(row *Row, time uint64) {
	n, last := 1+protowire.SizeBytes(pairSize(row)), len(p.messages)-1
	if free := cap(p.block) - len(p.block); n > free {
		p.block, p.size = make([]byte, 0, max(n, blockBytes)), p.size+free
	}
	if len(p.block) == 0 || p.messages[last].time != time || len(p.messages[last].pairs) >= messageBytes {
		p.messages, last, p.size = append(p.messages, message{time: time}), last+1, p.size+messageCost
	}
	m := &p.messages[last]
	begins := len(p.block) - len(m.pairs)
	p.block = appendPair(p.block, row)
	m.pairs = p.block[begins:]
	p.rows, p.size, p.last = p.rows+1, p.size+n, append(p.last[:0], row.Key...)
}

// cutPair returns the first row of some pairs, and the remaining pairs.
func cutPair(pairs []byte) (key, value, rest []byte) {
	pair, n := protowire.ConsumeBytes(pairs[1:])
	key, k := protowire.ConsumeBytes(pair[1:])
	if field, _, _ := protowire.ConsumeTag(pair[1+k:]); field == pairValue {
		value, _ = protowire.ConsumeBytes(pair[2+k:])
	}
	return key, value, pairs[1+n:]
}

func (m message) firstKey() []byte {
	key, _, _ := cutPair(m.pairs)
	return key
}

// divide returns the rows before the first key that is beyond some limit, and the others. The very first key
// is not beyond it.
func divide(all []message, beyond func(key []byte) bool) (before, others []message) {
	n := sort.Search(len(all)-1, func(i int) bool { return beyond(all[i+1].firstKey()) })
	m := all[n]
	for at := m.pairs; len(at) > 0; {
		key, _, rest := cutPair(at)
		if beyond(key) {
			head := message{m.time, m.pairs[:len(m.pairs)-len(at)]}
			return append(all[:n:n], head), append([]message{{m.time, at}}, all[n+1:]...)
		}
		at = rest
	}
	return all[:n+1], all[n+1:]
}

// encoded is a RawWriteRequest or a WriteRequest with rows. All peers of a region get the same one.
type encoded struct{ head, pairs []byte }

var _ rpc.Encoder = encoded{}

// Encode implements rpc.Encoder.
func (e encoded) Encode() (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(e.head), mem.SliceBuffer(e.pairs)}, nil
}

// The numbers of the fields in import_sstpb.
const (
	requestBatch = 2
	batchTime    = 1 // ttl, or commit_ts
	batchPairs   = 2
	batchTS      = 3
	pairKey      = 1
	pairValue    = 2
	pairOp       = 3
)

// request returns the request with the rows of a message.
func (l *Loader) request(m message) encoded {
	var fields []byte
	if m.time != 0 {
		fields = protowire.AppendVarint(protowire.AppendTag(fields, batchTime, protowire.VarintType), m.time)
	}
	if m.time != 0 && !l.opts.Txn {
		fields = protowire.AppendVarint(protowire.AppendTag(fields, batchTS, protowire.VarintType), l.now)
	}
	head := protowire.AppendTag(nil, requestBatch, protowire.BytesType)
	head = protowire.AppendVarint(head, uint64(len(fields)+len(m.pairs)))
	return encoded{append(head, fields...), m.pairs}
}

// timeOf returns a row's commit timestamp, or its TTL since the loader's timestamp.
func (l *Loader) timeOf(r *Row) uint64 {
	if l.opts.Txn {
		return r.CommitTS
	}
	if r.Delete {
		return 0
	}
	return r.TTL
}

// pairSize returns the size of a row's fields.
func pairSize(r *Row) int {
	last := 1 + protowire.SizeBytes(len(r.Value))
	if r.Delete {
		last = 2
	}
	return 1 + protowire.SizeBytes(len(r.Key)) + last
}

func appendPair(b []byte, r *Row) []byte {
	b = protowire.AppendVarint(protowire.AppendTag(b, batchPairs, protowire.BytesType), uint64(pairSize(r)))
	b = protowire.AppendBytes(protowire.AppendTag(b, pairKey, protowire.BytesType), r.Key)
	if r.Delete {
		return protowire.AppendVarint(protowire.AppendTag(b, pairOp, protowire.VarintType), 1)
	}
	return protowire.AppendBytes(protowire.AppendTag(b, pairValue, protowire.BytesType), r.Value)
}
