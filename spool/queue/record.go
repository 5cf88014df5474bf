package queue

import (
	"encoding/binary"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files/records"
)

// Pair is a key with its value.
type Pair struct{ Key, Value []byte }

// Attempt is a transaction that may have committed rows. The records of its primary key show whether it has.
type Attempt struct {
	Start   uint64 `json:"start"`
	Primary []byte `json:"primary"`
}

// record is one accepted write.
type record struct {
	first    uint64 // number of the first row; the others follow
	accepted uint64
	tried    Attempt
	rows     []Pair
}

func (r *record) last() uint64 { return r.first + uint64(len(r.rows)) - 1 }

// rowFrames returns the format of a segment, which has a frame for each record, at the place where the row
// with this number is expected. Each row has at least two bytes, which limits the numbers behind damage.
func (q *Queue) rowFrames(next uint64) records.Format {
	return records.Frames(func(payload []byte, _, bad int64) bool {
		first, _ := binary.Uvarint(payload)
		return first > next && first-next <= uint64(bad/2) || q.maySeal(payload)
	})
}

// errDamaged means that a frame has a valid checksum, and a content that the queue does not write.
var errDamaged = errors.NewNoStackError("a record is malformed")

// encode appends the content of a record's frame: unsigned varints, and bytes behind their length.
func (r *record) encode(buf []byte) []byte {
	buf = binary.AppendUvarint(buf, r.first)
	buf = binary.AppendUvarint(buf, r.accepted)
	buf = binary.AppendUvarint(buf, r.tried.Start)
	buf = appendBytes(buf, r.tried.Primary)
	buf = binary.AppendUvarint(buf, uint64(len(r.rows)))
	for _, p := range r.rows {
		buf = appendBytes(appendBytes(buf, p.Key), p.Value)
	}
	return buf
}

func appendBytes(buf, b []byte) []byte {
	return append(binary.AppendUvarint(buf, uint64(len(b))), b...)
}

// decodeRecord is the inverse of encode. The record uses the bytes of b.
func decodeRecord(b []byte) (*record, error) {
	d := decoder{unread: b}
	r := &record{first: d.number(), accepted: d.number()}
	r.tried = Attempt{Start: d.number(), Primary: d.bytes()}
	n := d.number()
	if n > uint64(len(d.unread)) { // each row has at least two bytes
		d.bad = true
	}
	for ; n > 0 && !d.bad; n-- {
		r.rows = append(r.rows, Pair{d.bytes(), d.bytes()})
	}
	if d.bad || len(d.unread) > 0 || len(r.rows) == 0 || r.first == 0 || r.last() < r.first {
		return nil, errDamaged
	}
	return r, nil
}

type decoder struct {
	unread []byte
	bad    bool
}

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.unread)
	if n <= 0 {
		d.bad, n = true, 0
	}
	d.unread = d.unread[n:]
	return v
}

func (d *decoder) bytes() []byte {
	n := d.number()
	if n > uint64(len(d.unread)) {
		d.bad = true
		return nil
	}
	b := d.unread[:n:n]
	d.unread = d.unread[n:]
	return b
}
