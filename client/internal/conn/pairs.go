package conn

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// The generated code allocates a pair, a key and a value for each row of a scan, which costs a client more
// than the rest of a short scan. So the answer to a short scan is decoded by hand, into four allocations.

// The fields of kvrpcpb.ScanResponse and KvPair.
const pairsField, keyField, valueField, commitTSField protowire.Number = 2, 2, 3, 4

// maxSharedAnswer is the size up to which the rows of an answer share their memory. A program that keeps one
// value keeps all of them. Keys have separate memory, because programs often keep only those.
const maxSharedAnswer = 8 << 10

// decodeResponse is resp.Unmarshal(body).
func decodeResponse(resp response, body []byte) error {
	if scan, ok := resp.(*kvrpcpb.ScanResponse); ok && len(body) <= maxSharedAnswer {
		if scan.Pairs = plainPairs(body); scan.Pairs != nil {
			return nil
		}
	}
	return resp.Unmarshal(body)
}

// plainPairs returns copies of the pairs of a ScanResponse. It returns nil if the response has anything
// else, such as an error, or is malformed.
func plainPairs(body []byte) []*kvrpcpb.KvPair {
	count := 0
	for rest := body; len(rest) > 0; count++ {
		var pair []byte
		if pair, rest = cutBytes(rest, pairsField); pair == nil {
			return nil
		}
	}
	if count == 0 {
		return nil
	}
	pairs, keyBytes, valueBytes := make([]kvrpcpb.KvPair, count), 0, 0
	for i := range pairs {
		var pair []byte
		pair, body = cutBytes(body, pairsField)
		if !decodePlain(&pairs[i], pair) {
			return nil
		}
		keyBytes, valueBytes = keyBytes+len(pairs[i].Key), valueBytes+len(pairs[i].Value)
	}
	list, keys, values := make([]*kvrpcpb.KvPair, count), make([]byte, keyBytes), make([]byte, valueBytes)
	for i := range pairs {
		p := &pairs[i]
		p.Key, keys = moveTo(keys, p.Key)
		p.Value, values = moveTo(values, p.Value)
		list[i] = p
	}
	return list
}

// decodePlain decodes a KvPair that refers to data, and reports whether that pair has no other fields than
// key, value and commit timestamp, in this order.
func decodePlain(p *kvrpcpb.KvPair, data []byte) bool {
	p.Key, data = cutBytes(data, keyField)
	p.Value, data = cutBytes(data, valueField)
	if len(data) == 0 || uint64(data[0]) != protowire.EncodeTag(commitTSField, protowire.VarintType) {
		return len(data) == 0
	}
	var n int
	p.CommitTs, n = protowire.ConsumeVarint(data[1:])
	return n >= 0 && 1+n == len(data)
}

// cutBytes returns the first field of data, and the rest. If that field is not a string of bytes with this
// number, which must be below 16, it returns nil and data.
func cutBytes(data []byte, num protowire.Number) (field, rest []byte) {
	if len(data) == 0 || uint64(data[0]) != protowire.EncodeTag(num, protowire.BytesType) {
		return nil, data
	}
	field, n := protowire.ConsumeBytes(data[1:])
	if n < 0 {
		return nil, data
	}
	return field, data[1+n:]
}

// moveTo copies b to the beginning of room. The copy has no spare capacity, or an append to it would
// overwrite the next row.
func moveTo(room, b []byte) (moved, rest []byte) {
	if b == nil {
		return nil, room
	}
	n := copy(room, b)
	return room[:n:n], room[n:]
}
