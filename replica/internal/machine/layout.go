package machine

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
)

// The keys of a group, in the default column family. All numbers are big-endian, with 8 bytes. id is the ID
// of the group's region.
//
//	id 'c' term number                 → time command       a command, or several that were proposed together
//	id 'h'                             → head               describes the latest snapshot
//	id 'e'                             → term number        the position of a snapshot that ends with a command
//	id 's' term number host part       → bytes              a part of a snapshot
//	id 'm' number                      → address            of a host that is or was a member
//	id 'u' term upload part            → bytes              a part of a state that Restore has uploaded
//
// The ID is random, and drawn again if a group is created again. So replicas of two groups that have the same
// number by mistake never exchange votes or commands. The end of the region's range contains the number.
//
// All replicas have the same commands, and each deletes those that its own latest snapshot contains. Parts
// that the head does not name are of an unfinished snapshot. An upload stays until a snapshot contains its
// Restore, or its sender discards it.
const (
	commandTag = 'c'
	headTag    = 'h'
	endingTag  = 'e'
	partTag    = 's'
	addressTag = 'm'
	uploadTag  = 'u'
)

const wordSize = 8

// endTag is greater than all tags.
const endTag = 0xff

// FirstRegion returns the region of a new group with these peers.
func FirstRegion(id, number uint64, peers []*metapb.Peer) *metapb.Region {
	return &metapb.Region{
		Id: id, StartKey: words(id), EndKey: tagged(id, endTag, number), Peers: peers,
		RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
	}
}

// NumberOf returns the number of a region's group. A peer that has no data yet does not know it.
func NumberOf(r *metapb.Region) (number uint64, ok bool) {
	end := r.GetEndKey()
	if len(end) != 2*wordSize+1 || end[wordSize] != endTag {
		return 0, false
	}
	return binary.BigEndian.Uint64(end[wordSize+1:]), true
}

func words(numbers ...uint64) []byte { return appendWords(make([]byte, 0, 5*wordSize+1), numbers...) }

func appendWords(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

func tagged(group uint64, tag byte, numbers ...uint64) []byte {
	return appendWords(append(words(group), tag), numbers...)
}

// part returns the write that adds commands to the region's data.
func part(group uint64, at Position, epoch *metapb.RegionEpoch, now int64, all []Command) entry.Part {
	p := entry.Part{Kind: entry.Write, Epoch: entry.EpochOf(epoch)}
	switch c := &all[0]; c.Kind {
	case Discard:
		parts := uploadOf(c).parts(group)
		p.Body = entry.AppendOp(nil, entry.DeleteRange, engine.Default, parts.Lower, parts.Upper)
		return p
	case Upload:
		key := tagged(group, uploadTag, at.Term, c.Numbers[0], c.Numbers[1])
		p.Body = entry.AppendOp(nil, entry.Put, engine.Default, key, c.Data)
		return p
	}
	key, size := tagged(group, commandTag, at.Term, at.Number), encodedSize(all)
	p.Body = make([]byte, 0, entry.OpSize(len(key), size))
	p.Body = appendAll(entry.AppendOpHead(p.Body, entry.Put, engine.Default, key, size), all, now)
	return p
}

// positionIn reads the position from the key of a command.
func positionIn(key []byte) (Position, error) {
	if len(key) != 3*wordSize+1 || key[wordSize] != commandTag {
		return Position{}, errors.Errorf("a command has the key %x", key)
	}
	term, number := key[wordSize+1:], key[2*wordSize+1:]
	return Position{binary.BigEndian.Uint64(term), binary.BigEndian.Uint64(number)}, nil
}

// Head describes a state of the group: that of a snapshot, or that of a replica.
type Head struct {
	// At is the position of the last command, Index its number, and Time the time of its entry in nanoseconds.
	At    Position
	Index uint64
	Time  int64
	// Host is the host that wrote the snapshot. Its parts are on all hosts that received it from there.
	Host uint64
	// Size is the size of the snapshot in bytes.
	Size uint64
}

func (h *Head) encode() []byte {
	return words(h.At.Term, h.At.Number, h.Index, uint64(h.Time), h.Host, h.Size)
}

func decodeHead(b []byte) (h Head, err error) {
	if len(b) != 6*wordSize {
		return h, errors.Errorf("the description of a snapshot has %d bytes", len(b))
	}
	word := func(i int) uint64 { return binary.BigEndian.Uint64(b[i*wordSize:]) }
	return Head{
		At: Position{word(0), word(1)}, Index: word(2), Time: int64(word(3)), Host: word(4), Size: word(5),
	}, nil
}

// headOf returns the head of the group's latest snapshot, or the zero Head if there is none.
func headOf(snap engine.Snapshot, group uint64) (Head, error) {
	b, err := snap.Get(engine.Default, tagged(group, headTag))
	if err != nil || b == nil {
		return Head{}, err
	}
	return decodeHead(b)
}

// parts returns the range of the snapshot's parts.
func (h *Head) parts(group uint64) engine.IterOptions {
	return engine.IterOptions{
		Lower: tagged(group, partTag, h.At.Term, h.At.Number, h.Host),
		Upper: tagged(group, partTag, h.At.Term, h.At.Number, h.Host+1),
	}
}

// prefixSize is the length of the common prefix of a snapshot's parts.
const prefixSize = 4*wordSize + 1

// PartKey returns the key of a part.
func PartKey(prefix []byte, part uint64) []byte { return appendWords(slices.Clip(prefix), part) }

// PrefixOf returns the prefix of a key of a snapshot's part, and nil for any other key.
func PrefixOf(key []byte) []byte {
	if len(key) != prefixSize+wordSize || key[wordSize] != partTag {
		return nil
	}
	return key[:prefixSize]
}

// IsPrefix reports whether a key is the prefix of a snapshot's parts.
func IsPrefix(key []byte) bool { return len(key) == prefixSize && key[wordSize] == partTag }

// SnapshotsOf returns the range of all snapshots of the group to which a key belongs, and the end of the
// group's keys.
func SnapshotsOf(key []byte) (snapshots engine.Range, end []byte) {
	var id [wordSize]byte
	copy(id[:], key)
	group := binary.BigEndian.Uint64(id[:])
	return engine.Range{Start: tagged(group, partTag), End: tagged(group, partTag+1)}, words(group + 1)
}

// LastPosition returns the position of the last command in the group's data.
func LastPosition(snap engine.Snapshot, group uint64) (at Position, err error) {
	it, err := snap.NewIterator(engine.Default, engine.IterOptions{
		Lower: tagged(group, commandTag), Upper: tagged(group, commandTag+1), KeyOnly: true,
	})
	if err != nil {
		return at, err
	}
	found := it.SeekLT(nil)
	if found {
		at, err = positionIn(it.Key())
	}
	if err = cmp.Or(it.Close(), err); found || err != nil {
		return at, err
	}
	head, err := headOf(snap, group)
	return head.At, err
}
