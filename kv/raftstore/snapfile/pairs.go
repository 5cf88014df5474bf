package snapfile

import (
	"bytes"
	"encoding/binary"

	"github.com/golang/snappy"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/region"
)

// pairs decodes the data blocks of one column family, and checks their content. Its errors are reasons for a
// *CorruptError.
type pairs struct {
	region     *metapb.Region
	unpacked   []byte
	unread     []byte // the unread part of the block
	key, value []byte
	last       []byte // copy of the last key of the previous block, whose memory may be reused
	begun      bool   // the block's first pair has been read
	count      uint64
	bytes      uint64
}

// load begins the next block, which must not change until its last pair is read and used.
func (p *pairs) load(payload []byte, packed bool) error {
	p.unread, p.begun = payload, false
	if packed {
		n, err := snappy.DecodedLen(payload)
		if err != nil {
			return errors.Annotate(err, "block of unknown length")
		}
		if n > maxBlock {
			return errors.Errorf("block that unpacks to %d bytes; the limit is %d", n, maxBlock)
		}
		if n > cap(p.unpacked) {
			p.unpacked = make([]byte, n)
		}
		if p.unread, err = snappy.Decode(p.unpacked[:cap(p.unpacked)], payload); err != nil {
			return errors.Annotate(err, "block cannot be unpacked")
		}
	}
	if len(p.unread) == 0 {
		return errEmpty
	}
	return nil
}

var (
	errEmpty     = errors.NewNoStackError("empty block")
	errMalformed = errors.NewNoStackError("a length in the block is malformed")
	errCut       = errors.NewNoStackError("the block ends within a pair")
)

// next moves to the block's next pair; the block must not be at its end.
func (p *pairs) next() error {
	keyLen, n := binary.Uvarint(p.unread)
	if n <= 0 {
		return errMalformed
	}
	valueLen, m := binary.Uvarint(p.unread[n:])
	if m <= 0 {
		return errMalformed
	}
	rest := p.unread[n+m:]
	if keyLen > uint64(len(rest)) || valueLen > uint64(len(rest))-keyLen {
		return errCut
	}
	before := p.key
	if !p.begun {
		p.begun, before = true, p.last
	}
	p.key, p.value, p.unread = rest[:keyLen:keyLen], rest[keyLen:keyLen+valueLen:keyLen+valueLen], rest[keyLen+valueLen:]
	if p.count > 0 && bytes.Compare(before, p.key) >= 0 {
		return errors.Errorf("%v does not come after %v", userdata.Key(p.key), userdata.Key(before))
	}
	if !region.Contains(p.region, p.key) {
		return errors.Errorf("%v is not in the region", userdata.Key(p.key))
	}
	p.count++
	p.bytes += keyLen + valueLen
	if len(rest) == int(keyLen+valueLen) {
		p.last = append(p.last[:0], p.key...)
	}
	return nil
}

// complete compares the counts with those in the footer.
func (p *pairs) complete(want CFMeta) error {
	if p.count != want.Pairs || p.bytes != want.Bytes {
		return errors.Errorf("column family %s has %d pairs of %d bytes, the footer promises %d of %d", want.CF, p.count,
			p.bytes, want.Pairs, want.Bytes)
	}
	return nil
}
