package gap

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/cdcpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// A list is stored as a sequence of gaps:
//
//	cause:1  timestamp:8  index:8  uvarint(len(start)) start  uvarint(len(end)) end
const fixedSize = 1 + 8 + 8

var errMalformed = errors.NewNoStackError("the gaps of a region are malformed")

// Encode returns the stored form of a list.
func (l List) Encode() (b []byte) {
	for _, g := range l {
		b = binary.BigEndian.AppendUint64(append(b, byte(g.Cause)), g.Timestamp)
		b = binary.BigEndian.AppendUint64(b, g.Index)
		b = protowire.AppendBytes(protowire.AppendBytes(b, g.Start), g.End)
	}
	return b
}

// Decode reads the result of Encode. The list does not alias b.
func Decode(b []byte) (l List, err error) {
	for len(b) > 0 {
		if len(b) < fixedSize {
			return nil, errMalformed
		}
		g := Gap{Cause: Cause(b[0]), Timestamp: binary.BigEndian.Uint64(b[1:]), Index: binary.BigEndian.Uint64(b[9:])}
		b = b[fixedSize:]
		for _, bound := range []*[]byte{&g.Start, &g.End} {
			key, n := protowire.ConsumeBytes(b)
			if n < 0 {
				return nil, errMalformed
			}
			if b = b[n:]; len(key) > 0 {
				*bound = bytes.Clone(key)
			}
		}
		l = append(l, g)
	}
	return l, nil
}

// snapshotField is the number of the field with the gaps in a snapshot's RaftSnapshotData. kvproto does not
// define it, so a store of an earlier release skips it.
const snapshotField = 1000

// unsent is the only gap of a snapshot that lacks the field.
var unsent = Gap{Cause: Unrecorded, Index: math.MaxUint64}

// AppendToSnapshot adds the list to an encoded RaftSnapshotData, also an empty one.
func (l List) AppendToSnapshot(data []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(data, snapshotField, protowire.BytesType), l.Encode())
}

// OfSnapshot returns the gaps in an encoded RaftSnapshotData, for Replace.
func OfSnapshot(data []byte) (List, error) {
	for len(data) > 0 {
		field, kind, n := protowire.ConsumeField(data)
		if n < 0 {
			return nil, errMalformed
		}
		if field == snapshotField && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(data)
			encoded, _ := protowire.ConsumeBytes(data[tag:])
			return Decode(encoded)
		}
		data = data[n:]
	}
	return List{unsent}, nil
}

// AppendStamp appends the arguments of List.Stamp. In a region's log they are the value of a Delete of the
// region's start key in the column family write. No record has this key, because it lacks a timestamp. So a
// store of an earlier release, which ignores the value, deletes nothing.
func AppendStamp(b []byte, index, ts uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, index), ts)
}

// DecodeStamp reads the result of AppendStamp.
func DecodeStamp(b []byte) (index, ts uint64, ok bool) {
	if len(b) != 16 {
		return 0, 0, false
	}
	return binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), true
}

// OfDeletion is the value of the Delete by which gc removes the record of a deletion. A replica then records
// a Collected gap. A store of release 0.7.0 ignores the value.
const OfDeletion = "d"

// Metadata is the key by which a client of feeds requests gaps and signs of life. A store that sends them
// repeats it in the header of the stream.
const Metadata = "shoal-gaps"

// Row returns a gap as a row of a feed. The row has no type, and a commit timestamp that no reader reaches.
func (g *Gap) Row() *cdcpb.Event_Row {
	return &cdcpb.Event_Row{
		Key: g.Start, Value: g.End, StartTs: g.Timestamp, CommitTs: math.MaxUint64, TxnSource: uint64(g.Cause),
	}
}

// OfRow returns the gap that a row describes, if it is a result of Row.
func OfRow(r *cdcpb.Event_Row) (Gap, bool) {
	if r.Type != cdcpb.Event_UNKNOWN || r.CommitTs != math.MaxUint64 {
		return Gap{}, false
	}
	return Gap{Start: r.Key, End: r.Value, Timestamp: r.StartTs, Cause: Cause(r.TxnSource)}, true
}
