package importsst

import (
	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/kv/ingest"
	"github.com/shoal-kv/shoal/proto/fields"
	"github.com/shoal-kv/shoal/rpc"
)

// ingestMessage is a RawWriteRequest or a WriteRequest. It is decoded by hand, row by row from the received
// buffer: kvproto's code makes three allocations for each row, which would cost more than all other work for
// the row.
type ingestMessage struct {
	meta    *import_sstpb.SSTMeta
	context *kvrpcpb.Context
	// batch is the encoded batch, a part of buf.
	batch []byte
	buf   mem.Buffer
}

var _ rpc.Decoder = (*ingestMessage)(nil)

// These are the field numbers. The first field of a batch is the ttl in a RawWriteRequest, and the commit
// timestamp in a WriteRequest.
const (
	bulkMeta    = 1
	bulkBatch   = 2
	bulkContext = 3
	batchTime   = 1
	batchPairs  = 2
	batchTS     = 3
	pairKey     = 1
	pairValue   = 2
	pairOp      = 3
)

// Decode implements rpc.Decoder. It frees the buffer of the previous message.
func (m *ingestMessage) Decode(data mem.BufferSlice) error {
	m.free()
	m.buf = data.MaterializeToBuffer(mem.DefaultBufferPool())
	encoded := m.buf.ReadOnlyData()
	return fields.Each(encoded, func(field protowire.Number, _ protowire.Type, content []byte, _ uint64) error {
		switch field {
		case bulkMeta:
			m.meta = new(import_sstpb.SSTMeta)
			return m.meta.Unmarshal(content)
		case bulkBatch:
			m.batch = content
		case bulkContext:
			m.context = new(kvrpcpb.Context)
			return m.context.Unmarshal(content)
		}
		return nil
	})
}

func (m *ingestMessage) free() {
	if m.buf != nil {
		m.buf.Free()
	}
	*m = ingestMessage{}
}

// times returns the numbers in the batch: ttl and ts, or the commit timestamp.
func (m *ingestMessage) times() (first, ts uint64, err error) {
	err = fields.Each(m.batch, func(field protowire.Number, _ protowire.Type, _ []byte, number uint64) error {
		switch field {
		case batchTime:
			first = number
		case batchTS:
			ts = number
		}
		return nil
	})
	return first, ts, err
}

// rows calls visit for each row. The row is valid until visit returns.
func (m *ingestMessage) rows(visit func(ingest.Row) error) error {
	return fields.Each(m.batch, func(field protowire.Number, _ protowire.Type, pair []byte, _ uint64) error {
		if field != batchPairs {
			return nil
		}
		var row ingest.Row
		err := fields.Each(pair, func(field protowire.Number, _ protowire.Type, content []byte, number uint64) error {
			switch field {
			case pairKey:
				row.Key = content
			case pairValue:
				row.Value = content
			case pairOp:
				row.Delete = number == uint64(import_sstpb.Pair_Delete)
			}
			return nil
		})
		if err != nil {
			return err
		}
		return visit(row)
	})
}
