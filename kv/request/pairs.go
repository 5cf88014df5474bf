package request

import "github.com/pingcap/kvproto/pkg/kvrpcpb"

// Pairs collects the pairs of an answer. It allocates chunks for many pairs at once, because allocations for
// each key, value and pair would cost a scan as much as its reads.
type Pairs struct {
	List []*kvrpcpb.KvPair
	// pairs and bytes are the present chunks. Each is twice as large as the one before, up to a limit.
	pairs []kvrpcpb.KvPair
	bytes []byte
	// expected is the number of pairs for which the first chunks have room.
	expected int
}

const maxChunkPairs, maxChunkBytes = 256, 32 << 10

// Expect makes the first chunks large enough for an answer with a limit of rows. A large limit says little
// about the number of rows, so it counts as FewKeys.
func (p *Pairs) Expect(rows int) { p.expected = min(rows, FewKeys) }

// Add appends a pair. It keeps key and value.
func (p *Pairs) Add(key, value []byte) *kvrpcpb.KvPair {
	if p.List == nil {
		p.List = make([]*kvrpcpb.KvPair, 0, p.expected)
	}
	if len(p.pairs) == cap(p.pairs) {
		p.pairs = make([]kvrpcpb.KvPair, 0, min(max(2, p.expected, 2*cap(p.pairs)), maxChunkPairs))
	}
	p.pairs = append(p.pairs, kvrpcpb.KvPair{Key: key, Value: value})
	pair := &p.pairs[len(p.pairs)-1]
	p.List = append(p.List, pair)
	return pair
}

// Clone is bytes.Clone into a chunk.
func (p *Pairs) Clone(b []byte) []byte {
	if len(b) == 0 || len(b) > maxChunkBytes/8 {
		return append(b[:0:0], b...)
	}
	if len(b) > cap(p.bytes)-len(p.bytes) {
		p.bytes = make([]byte, 0, min(max(max(8, p.expected*3/2)*len(b), 2*cap(p.bytes)), maxChunkBytes))
	}
	from := len(p.bytes)
	p.bytes = append(p.bytes, b...)
	return p.bytes[from:len(p.bytes):len(p.bytes)]
}
