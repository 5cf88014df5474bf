// Package entry (internal) defines the byte layout of the payload of a raft entry.
//
// A payload is a versioned batch: one or more parts that were waiting at the region when the entry was
// proposed. Each part carries the region's epoch that its proposer saw, and is checked, applied and
// answered by itself.
//
//	entry   = version:1  part*
//	part    = kind:1  uvarint(epoch.version)  uvarint(epoch.conf_ver)  uvarint(len(body))  body
//	write   = op*            op = op<<4|cf:1  uvarint(len(key)) key  uvarint(len(value)) value
//	expire  = op*            DeleteExpired only; the only part of its entry
//	compact = uvarint(index) uvarint(term)
//	change  = (type:1 uvarint(len) metapb.Peer)+   (carried in ConfChangeV2.Context)
//	split   = new+  new = uvarint(len(end key)) end key uvarint(region id) uvarint(count) uvarint(peer id)*
//	hash    = empty                                ComputeHash
//	verify  = uvarint(index) uvarint(hash)
//	ingest  = table+  table = uvarint(len(name)) name uvarint(keys) uvarint(bytes)
//
// An entry without data is a leader's first one, and does nothing. Decoding copies nothing: keys and values
// alias the entry.
package entry

import (
	"encoding/binary"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Version is the first byte of every payload that this release writes.
const Version = 1

// Op is the type of one write. The numbers are on disk. An earlier build stops at an unknown number, so a new
// type needs a Kind of its own.
type Op byte

// The types of write. The value of DeleteRange is its exclusive end key, empty for the region's end; that of
// DeleteExpired is a keys.AppendBound or a keys.AppendBoundV2.
const (
	Put           Op = 1
	Delete        Op = 2
	DeleteRange   Op = 3
	DeleteExpired Op = 4
)

// Epoch is the epoch of the region for which a part was proposed.
type Epoch struct{ Version, ConfVer uint64 }

// EpochOf converts a metapb.RegionEpoch.
func EpochOf(e *metapb.RegionEpoch) Epoch {
	return Epoch{Version: e.GetVersion(), ConfVer: e.GetConfVer()}
}

// Part is one part of a payload: the writes of one region that were proposed together, or one admin request.
type Part struct {
	Kind  Kind
	Epoch Epoch
	Body  []byte
}

// Every decoding error has one of two causes.
var (
	// ErrMalformed: this package did not write the payload.
	ErrMalformed = errors.New("malformed raft entry")
	// ErrUnknown: only a newer build knows the payload's version, a part's kind or the kind of a write.
	ErrUnknown = errors.New("unknown to this build")
)

// AppendTo appends the encoded part to dst, which must begin with a payload's version byte.
func (c *Part) AppendTo(dst []byte) []byte {
	dst = append(dst, byte(c.Kind))
	dst = binary.AppendUvarint(dst, c.Epoch.Version)
	dst = binary.AppendUvarint(dst, c.Epoch.ConfVer)
	dst = binary.AppendUvarint(dst, uint64(len(c.Body)))
	return append(dst, c.Body...)
}

// EncodedSize returns an upper bound of the bytes that AppendTo adds.
func (c *Part) EncodedSize() int { return 1 + 3*binary.MaxVarintLen64 + len(c.Body) }

// Encode returns the payload of one part.
func Encode(c Part) []byte {
	return c.AppendTo(append(make([]byte, 0, 1+c.EncodedSize()), Version))
}

// Decode calls visit for each part of a payload, in order. It stops at visit's first error, or at a kind
// that this build does not know.
func Decode(payload []byte, visit func(Part) error) error {
	if len(payload) == 0 {
		return nil
	}
	if payload[0] != Version {
		return errors.Annotatef(ErrUnknown, "payload version %d", payload[0])
	}
	for d := (decoder{unread: payload[1:]}); len(d.unread) > 0; {
		c := Part{Kind: Kind(d.byte())}
		c.Epoch.Version = d.uvarint()
		c.Epoch.ConfVer = d.uvarint()
		c.Body = d.bytes()
		if d.bad {
			return errors.Annotate(ErrMalformed, "truncated part of an entry")
		}
		if c.Kind.name() == "" {
			return errors.Annotatef(ErrUnknown, "part of kind %d", byte(c.Kind))
		}
		if err := visit(c); err != nil {
			return err
		}
	}
	return nil
}

// OpSize returns the length that AppendOp adds for a key and a value of these lengths.
func OpSize(key, value int) int {
	return 1 + protowire.SizeBytes(key) + protowire.SizeBytes(value)
}

// AppendOp appends one write to the body of a Write.
func AppendOp(body []byte, op Op, cf engine.CF, key, value []byte) []byte {
	return append(AppendOpHead(body, op, cf, key, len(value)), value...)
}

// AppendOpHead is AppendOp without the value. The caller must append its n bytes.
func AppendOpHead(body []byte, op Op, cf engine.CF, key []byte, n int) []byte {
	body = append(body, byte(op)<<4|byte(cf))
	body = binary.AppendUvarint(body, uint64(len(key)))
	body = append(body, key...)
	return binary.AppendUvarint(body, uint64(n))
}

// DecodeOps calls visit for each write of the body of a Write, in order.
func DecodeOps(body []byte, visit func(op Op, cf engine.CF, key, value []byte) error) error {
	for d := (decoder{unread: body}); len(d.unread) > 0; {
		head := d.byte()
		key := d.bytes()
		value := d.bytes()
		op, cf := Op(head>>4), engine.CF(head&0xf)
		if !d.bad && op > DeleteExpired {
			return errors.Annotatef(ErrUnknown, "write of kind %d", op)
		}
		if d.bad || op < Put || cf >= engine.Local {
			return errors.Annotatef(ErrMalformed, "write with head byte %#x", head)
		}
		if err := visit(op, cf, key, value); err != nil {
			return err
		}
	}
	return nil
}

// EncodeCompactLog returns the body that drops the log up to and including index, which has this term.
func EncodeCompactLog(index, term uint64) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(nil, index), term)
}

// DecodeCompactLog reads a body of EncodeCompactLog.
func DecodeCompactLog(body []byte) (index, term uint64, err error) {
	d := decoder{unread: body}
	index, term = d.uvarint(), d.uvarint()
	if d.bad || len(d.unread) > 0 {
		return 0, 0, errors.Annotate(ErrMalformed, "compact log")
	}
	return index, term, nil
}

// EncodeVerifyHash returns the body that carries the leader's hash of the region at index.
func EncodeVerifyHash(index, hash uint64) []byte { return EncodeCompactLog(index, hash) }

// DecodeVerifyHash reads a body of EncodeVerifyHash.
func DecodeVerifyHash(body []byte) (index, hash uint64, err error) { return DecodeCompactLog(body) }

// PeerChange changes one peer: AddNode makes it a voter, AddLearnerNode a learner, whatever it was before;
// RemoveNode removes it.
type PeerChange struct {
	Type eraftpb.ConfChangeType
	Peer *metapb.Peer
}

// EncodePeerChanges returns the body of a change of peers.
func EncodePeerChanges(changes []PeerChange) []byte {
	var body []byte
	for _, c := range changes {
		enc, err := c.Peer.Marshal()
		if err != nil {
			panic("entry: a metapb.Peer that cannot be encoded: " + err.Error())
		}
		body = binary.AppendUvarint(append(body, byte(c.Type)), uint64(len(enc)))
		body = append(body, enc...)
	}
	return body
}

// DecodePeerChanges reads a body of EncodePeerChanges, with at least one change.
func DecodePeerChanges(body []byte) ([]PeerChange, error) {
	var changes []PeerChange
	for d := (decoder{unread: body}); len(d.unread) > 0; {
		c := PeerChange{Type: eraftpb.ConfChangeType(d.byte()), Peer: new(metapb.Peer)}
		if enc := d.bytes(); d.bad || c.Peer.Unmarshal(enc) != nil || c.Peer.Id == 0 || c.Peer.StoreId == 0 {
			return nil, errors.Annotate(ErrMalformed, "peer change without a peer")
		}
		changes = append(changes, c)
	}
	if len(changes) == 0 {
		return nil, errors.Annotate(ErrMalformed, "change of no peer")
	}
	return changes, nil
}

// SplitPart is a new region that a Split creates. It ends at EndKey. PeerIDs are the IDs of its peers, which
// are on the same stores as the split region's peers, in the same order.
type SplitPart struct {
	EndKey   []byte
	RegionID uint64
	PeerIDs  []uint64
}

// EncodeSplit returns the body that splits parts off the front of a region, in the order of their keys.
func EncodeSplit(parts []SplitPart) []byte {
	var body []byte
	for _, p := range parts {
		body = binary.AppendUvarint(body, uint64(len(p.EndKey)))
		body = append(body, p.EndKey...)
		body = binary.AppendUvarint(body, p.RegionID)
		body = binary.AppendUvarint(body, uint64(len(p.PeerIDs)))
		for _, id := range p.PeerIDs {
			body = binary.AppendUvarint(body, id)
		}
	}
	return body
}

// DecodeSplit reads a body of EncodeSplit.
func DecodeSplit(body []byte) ([]SplitPart, error) {
	var parts []SplitPart
	d := decoder{unread: body}
	for len(d.unread) > 0 {
		p := SplitPart{EndKey: d.bytes(), RegionID: d.uvarint()}
		for n := d.uvarint(); n > 0 && !d.bad; n-- {
			p.PeerIDs = append(p.PeerIDs, d.uvarint())
		}
		parts = append(parts, p)
	}
	if d.bad || len(parts) == 0 {
		return nil, errors.Annotate(ErrMalformed, "split")
	}
	return parts, nil
}

// decoder reads from the front of unread. After a read beyond the end it is bad and returns zeros.
type decoder struct {
	unread []byte
	bad    bool
}

func (d *decoder) fail() { d.bad, d.unread = true, nil }

func (d *decoder) byte() byte {
	if len(d.unread) == 0 {
		d.fail()
		return 0
	}
	b := d.unread[0]
	d.unread = d.unread[1:]
	return b
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.unread)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.unread = d.unread[n:]
	return v
}

func (d *decoder) bytes() []byte {
	n := d.uvarint()
	if d.bad || n > uint64(len(d.unread)) {
		d.fail()
		return nil
	}
	b := d.unread[:n:n]
	d.unread = d.unread[n:]
	return b
}
