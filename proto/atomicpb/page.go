package atomicpb

import (
	"encoding/binary"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// Page is the answer to a scan with the option InPages. A store encodes each row directly into it, and the
// client decodes it by hand, because the generated code would allocate three objects for each row.
//
// A page is a valid kvrpcpb.ScanResponse: a header in a field that kvproto does not use, and then the pairs.
// The header has the flags in one byte, the number of pairs in three bytes, and the offset of the last pair
// in four. With these, a client can request the next page before it decodes this one.
type Page struct {
	Body []byte
	// Release, unless nil, returns the memory of Body. The page's last user may call it once.
	Release func()
}

// PageFlag describes a page.
type PageFlag byte

// The flags.
const (
	// Cut: the page has ended at its size. Without this flag, fewer pairs than the limit mean that the range has
	// no more.
	Cut PageFlag = 1 << iota
	// HasLocks: some pairs are locks instead of rows.
	HasLocks
	// ShowsPresent: the page answers a scan with the option Present.
	ShowsPresent
)

const (
	// The tags of the header and of a pair in a response, and of the fields of a pair.
	tagHeader, tagPair             = 15<<3 | byte(protowire.Fixed64Type), 2<<3 | byte(protowire.BytesType)
	tagKey, tagValue, tagCommitTS  = 2<<3 | byte(protowire.BytesType), 3<<3 | byte(protowire.BytesType), 4 << 3
	flagsAt, lastAt, pageHeaderLen = 1, 5, 9
)

// IsPage reports whether an encoded ScanResponse is a page. Errors are
// not.
func IsPage(body []byte) bool { return len(body) >= pageHeaderLen && body[0] == tagHeader }

// Reset makes the page empty, and keeps its memory.
func (p *Page) Reset() {
	p.Body = append(p.Body[:0], make([]byte, pageHeaderLen)...)
	p.Body[0] = tagHeader
}

// Set sets a flag.
func (p *Page) Set(f PageFlag) { p.Body[flagsAt] |= byte(f) }

// Has reports whether a flag is set.
func (p *Page) Has(f PageFlag) bool { return p.Body[flagsAt]&byte(f) != 0 }

// Len returns the number of pairs.
func (p *Page) Len() int { return int(binary.LittleEndian.Uint32(p.Body[flagsAt:]) >> 8) }

// open begins a pair of a size.
func (p *Page) open(size int) []byte {
	header := p.Body[flagsAt:pageHeaderLen]
	binary.LittleEndian.PutUint32(header, binary.LittleEndian.Uint32(header)+1<<8)
	binary.LittleEndian.PutUint32(header[lastAt-flagsAt:], uint32(len(p.Body)))
	return binary.AppendUvarint(append(p.Body, tagPair), uint64(size))
}

// Add appends a row. commitTS may be 0.
func (p *Page) Add(key, value []byte, commitTS uint64) {
	size := 2 + protowire.SizeBytes(len(key)) + protowire.SizeBytes(len(value))
	if commitTS > 0 {
		size += 1 + protowire.SizeVarint(commitTS)
	}
	b := p.open(size)
	b = append(binary.AppendUvarint(append(b, tagKey), uint64(len(key))), key...)
	b = append(binary.AppendUvarint(append(b, tagValue), uint64(len(value))), value...)
	if commitTS > 0 {
		b = binary.AppendUvarint(append(b, tagCommitTS), commitTS)
	}
	p.Body = b
}

// AddLock appends a locked key.
func (p *Page) AddLock(key []byte, locked *kvrpcpb.KeyError) {
	pair, _ := (&kvrpcpb.KvPair{Key: key, Error: locked}).Marshal() // the generated code has no errors
	p.Body = append(p.open(len(pair)), pair...)
	p.Set(HasLocks)
}

// ErrPage is the error for a page that cannot be decoded.
var ErrPage = errors.NewNoStackError("a store has answered a scan with a malformed page")

// LastKey returns the key of the last pair, which refers to the page.
func (p *Page) LastKey() ([]byte, error) {
	at := min(uint64(binary.LittleEndian.Uint32(p.Body[lastAt:])), uint64(len(p.Body)))
	encoded, rest := cutField(p.Body[at:], tagPair)
	if encoded == nil || len(rest) > 0 {
		return nil, ErrPage
	}
	if key, _ := cutField(encoded, tagKey); key != nil {
		return key, nil
	}
	var locked kvrpcpb.KvPair
	if locked.Unmarshal(encoded) != nil {
		return nil, ErrPage
	}
	return locked.Key, nil
}

// Rows are the encoded rows of a page that were not read yet.
type Rows []byte

// Rows returns the rows of a page that has no locks.
func (p *Page) Rows() Rows { return p.Body[pageHeaderLen:] }

// Next returns the next row, which refers to the page. ok is false at the end, and if the page is malformed.
func (r *Rows) Next() (key, value []byte, commitTS uint64, ok bool) {
	var pair []byte
	pair, *r = cutField(*r, tagPair)
	key, pair = cutField(pair, tagKey)
	value, pair = cutField(pair, tagValue)
	if len(pair) > 0 {
		var n int
		commitTS, n = binary.Uvarint(pair[1:])
		ok = pair[0] == tagCommitTS && n > 0 && 1+n == len(pair)
	}
	return key, value, commitTS, key != nil && value != nil && (ok || len(pair) == 0)
}

// cutField returns the bytes of the first field of data, and the rest. Unless that field has the tag, it
// returns nil and data.
func cutField(data []byte, tag byte) (field, rest []byte) {
	if len(data) < 2 || data[0] != tag {
		return nil, data
	}
	size, n := binary.Uvarint(data[1:])
	if n <= 0 || size > uint64(len(data)-1-n) {
		return nil, data
	}
	end := 1 + n + int(size)
	return data[1+n : end : end], data[end:]
}

// GetRegionError makes a page a response.
func (*Page) GetRegionError() *errorpb.Error { return nil }

// Size returns the length of the encoded response.
func (p *Page) Size() int { return len(p.Body) }

// MarshalToSizedBuffer copies the encoded response to the end of buf.
func (p *Page) MarshalToSizedBuffer(buf []byte) (int, error) {
	return copy(buf[len(buf)-len(p.Body):], p.Body), nil
}
