package segmentlog

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// A batch is a header and operations. The checksum covers everything after it. The segment's number in it
// invalidates data from an earlier use of the file, and the batch's own number shows that no batch is
// missing.
//
//	checksum u32 | bytes of operations u32 | segment u64 | batch u64 | oldest segment needed u64 | operations …
//
// An operation is a byte, the region, and the fields of its kind. All numbers are uvarints, except the
// checksum of an entry (u32), which shows which entry is damaged:
//
//	state      length, RaftLocalState
//	append     first index, count, count × (length, checksum, entry); replaces everything in the log from the
//	           first index on
//	move       the same, but nothing else changes: the entries have a new place
//	compact    the first index that is kept
//	reset      removes all entries
//	destroy    removes all entries and the state
//	record     length, key, length, value; its region is 0
//	label      without a region: the label of an encrypted segment, behind its first stamp (encryption.go)
//
// The first operation is a stamp: a move of no entries, which release 0.3.0 does not write, and ignores.
// Its region is the log's salt, and its first index the number of the last batch that was durable by then.
const (
	headerSize   = 32
	checksumSize = 4
	pageSize     = 4096
	maxStampSize = 2 + 2*binary.MaxVarintLen64
)

type opKind byte

const (
	opState opKind = iota + 1
	opAppend
	opMove
	opCompact
	opReset
	opDestroy
	opRecord
	opLabel
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	zeros      [zeroPiece]byte
)

type header struct {
	length              uint32
	seq, number, oldest uint64
}

// stamp shows whether a bad batch before this one is damaged. A valid batch alone does not: of several
// batches that share one sync, a crash may keep the later ones and lose the first.
type stamp struct {
	// salt is a random number that all batches of a log share. Without it, a client could store a value that
	// looks like a batch, and recovery would take the value for a sign of damage.
	salt   uint64
	synced uint64
}

// begin starts a batch with room for the header, and with the stamp.
func (l *Log) begin() {
	l.batch = append(l.batch[:0], zeros[:headerSize]...)
	l.op(opMove, l.stamp.salt, l.stamp.synced, 0)
	l.begun = len(l.batch)
}

// seal writes the header.
func seal(b []byte, h header) {
	binary.LittleEndian.PutUint32(b[4:], uint32(len(b)-headerSize))
	binary.LittleEndian.PutUint64(b[8:], h.seq)
	binary.LittleEndian.PutUint64(b[16:], h.number)
	binary.LittleEndian.PutUint64(b[24:], h.oldest)
	binary.LittleEndian.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
}

// pad adds zeros to a batch that is written at this offset, up to the end of the page.
func pad(b []byte, at int64) []byte {
	return append(b, zeros[:(pageSize-(at+int64(len(b)))%pageSize)%pageSize]...)
}

// readHeader returns the header at the beginning of data, without a check; false if data is too short.
func readHeader(data []byte) (h header, ok bool) {
	if len(data) < headerSize {
		return h, false
	}
	return header{
		length: binary.LittleEndian.Uint32(data[4:]), seq: binary.LittleEndian.Uint64(data[8:]),
		number: binary.LittleEndian.Uint64(data[16:]), oldest: binary.LittleEndian.Uint64(data[24:]),
	}, true
}

// size returns the size of the batch.
func (h header) size() int64 { return headerSize + int64(h.length) }

// unseal reads the batch at the beginning of data; false if there is no complete one.
func unseal(data []byte) (h header, ops []byte, ok bool) {
	h, ok = readHeader(data)
	if !ok || h.length == 0 || h.size() > int64(len(data)) ||
		crc32.Checksum(data[4:h.size()], castagnoli) != binary.LittleEndian.Uint32(data) {
		return h, nil, false
	}
	return h, data[headerSize:h.size()], true
}

func (l *Log) op(kind opKind, region uint64, numbers ...uint64) {
	l.batch = binary.AppendUvarint(append(l.batch, byte(kind)), region)
	for _, n := range numbers {
		l.batch = binary.AppendUvarint(l.batch, n)
	}
}

// addUpdate encodes an update in the order that package logstore defines.
func (l *Log) addUpdate(u *logstore.Update) error {
	switch {
	case u.Destroy:
		l.op(opDestroy, u.RegionID)
	case u.Reset:
		l.op(opReset, u.RegionID)
	}
	if u.CompactTo > 0 {
		l.op(opCompact, u.RegionID, u.CompactTo)
	}
	if len(u.Entries) > 0 {
		l.op(opAppend, u.RegionID, u.Entries[0].Index, uint64(len(u.Entries)))
	}
	for i := range u.Entries {
		e := &u.Entries[i]
		size := e.Size()
		l.batch = binary.AppendUvarint(l.batch, uint64(size))
		sum := len(l.batch)
		l.batch = extend(l.batch, checksumSize)
		b, err := l.message(e, size)
		if err != nil {
			return &logstore.UpdateError{RegionID: u.RegionID, Index: e.Index, Reason: "entry cannot be encoded: " + err.Error()}
		}
		binary.LittleEndian.PutUint32(l.batch[sum:], crc32.Checksum(b, castagnoli))
	}
	if u.State == nil {
		return nil
	}
	size := u.State.Size()
	l.op(opState, u.RegionID, uint64(size))
	if _, err := l.message(u.State, size); err != nil {
		return &logstore.UpdateError{RegionID: u.RegionID, Reason: "state cannot be encoded: " + err.Error()}
	}
	return nil
}

func (l *Log) addRecord(key, value []byte) {
	l.op(opRecord, 0, uint64(len(key)))
	l.batch = binary.AppendUvarint(append(l.batch, key...), uint64(len(value)))
	l.batch = append(l.batch, value...)
}

// message appends a message of this size, and returns its encoding.
func (l *Log) message(m interface {
	MarshalToSizedBuffer([]byte) (int, error)
}, size int,
) ([]byte, error) {
	at := len(l.batch)
	l.batch = extend(l.batch, size)
	_, err := m.MarshalToSizedBuffer(l.batch[at:])
	return l.batch[at:], err
}

// extend makes b longer by n bytes with arbitrary content.
func extend(b []byte, n int) []byte {
	if need := len(b) + n; need > cap(b) {
		grown := make([]byte, len(b), 2*need)
		copy(grown, b)
		b = grown
	}
	return b[:len(b)+n]
}

var errMalformed = errors.NewNoStackError("operations of a batch are malformed")

// operations decodes a batch number by number. After malformed data it returns zeros.
type operations struct {
	ops []byte
	at  int
	bad bool
}

func (o *operations) more() bool { return !o.bad && o.at < len(o.ops) }

func (o *operations) kind() opKind {
	k := opKind(o.ops[o.at])
	o.at++
	return k
}

func (o *operations) number() uint64 {
	n, size := binary.Uvarint(o.ops[o.at:])
	if size <= 0 || o.bad {
		o.bad = true
		return 0
	}
	o.at += size
	return n
}

// stamp reads the stamp at the beginning of a batch's operations; it is zero if there is none.
func (o *operations) stamp() (s stamp) {
	if rest := *o; rest.more() && rest.kind() == opMove {
		s.salt, s.synced = rest.number(), rest.number()
		if rest.number() == 0 && !rest.bad {
			*o = rest
			return s
		}
	}
	return stamp{}
}

// bytes returns the next n bytes and their position.
func (o *operations) bytes(n uint64) (b []byte, at int) {
	if n > uint64(len(o.ops)-o.at) || o.bad {
		o.bad = true
		return nil, 0
	}
	at = o.at
	o.at += int(n)
	return o.ops[at:o.at], at
}

// entry returns an entry with its position and its checksum.
func (o *operations) entry() (b []byte, at int, checksum uint32) {
	size := o.number()
	sum, _ := o.bytes(checksumSize)
	if b, at = o.bytes(size); o.bad || size == 0 {
		o.bad = true
		return nil, 0, 0
	}
	return b, at, binary.LittleEndian.Uint32(sum)
}
