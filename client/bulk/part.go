package bulk

import (
	"bytes"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/rpc"
)

// part is a number of consecutive rows in memory. It is smaller than a region, so that regions stay within
// their size limit.
type part struct {
	rows []Row
	size int
	// block has room for the next keys and values.
	block []byte
}

const (
	partBytes  = 64 << 20
	blockBytes = 1 << 20
	rowCost    = 80 // memory for a row besides its bytes
)

func (p *part) endsWith(key []byte) bool {
	return len(p.rows) > 0 && bytes.Equal(p.rows[len(p.rows)-1].Key, key)
}

// add copies a row.
func (p *part) add(row Row) {
	n := len(row.Key) + len(row.Value)
	if n > cap(p.block)-len(p.block) {
		p.block = make([]byte, 0, max(n, blockBytes))
	}
	at := len(p.block)
	p.block = append(append(p.block, row.Key...), row.Value...)
	middle := at + len(row.Key)
	row.Key, row.Value = p.block[at:middle:middle], p.block[middle:len(p.block):len(p.block)]
	p.rows = append(p.rows, row)
	p.size += n + rowCost
}

// messageBytes is the size at which a message of rows ends.
const messageBytes = 256 << 10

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

// message encodes the first rows, and returns the remaining ones. All rows of a message have the same TTL or
// commit timestamp.
func (l *Loader) message(rows []Row) (e encoded, rest []Row) {
	time := l.timeOf(&rows[0])
	n, size := 0, 0
	for ; n < len(rows) && size < messageBytes && l.timeOf(&rows[n]) == time; n++ {
		size += 1 + protowire.SizeBytes(pairSize(&rows[n]))
	}
	e.pairs = make([]byte, 0, size) // many messages may wait to be sent
	for i := range rows[:n] {
		e.pairs = appendPair(e.pairs, &rows[i])
	}
	var fields []byte
	if time != 0 {
		fields = protowire.AppendVarint(protowire.AppendTag(fields, batchTime, protowire.VarintType), time)
	}
	if time != 0 && !l.opts.Txn {
		fields = protowire.AppendVarint(protowire.AppendTag(fields, batchTS, protowire.VarintType), l.now)
	}
	e.head = protowire.AppendTag(nil, requestBatch, protowire.BytesType)
	e.head = protowire.AppendVarint(e.head, uint64(len(fields)+len(e.pairs)))
	e.head = append(e.head, fields...)
	return e, rows[n:]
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
