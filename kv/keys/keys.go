// Package keys defines all key layouts: the store's own keys, and the memcomparable form of byte strings.
//
// The store's own keys are in engine.Local and begin with 0x01, so that an administrator who dumps an engine
// can recognise them. A region ID and a log index are eight bytes, big-endian, so that keys sort by region,
// then by kind, then by index:
//
//	0x01 0x01                           a bootstrap that was begun              (data engine)
//	0x01 0x02                           the store's identity                    (data engine, raft log)
//	0x01 0x04                           for how long votes are held for leaders (data engine)
//	0x01 0x05                           the starts of the directory             (raft log)
//	0x01 0x06                           the kind of data that is served         (raft log)
//	0x01 0x07                           the txn safe point                      (raft log)
//	0x01 0x08                           who may do what                         (raft log)
//	0x01 0x09                           the deleted keyspaces that are erased   (raft log)
//	0x01 0x0A                           the progress of gc in each region       (raft log)
//	0x01 0x0B                           the holds of consumers                  (raft log)
//	0x01 0x02 region 0x01 index         an entry of the region's raft log       (raft engine)
//	0x01 0x02 region 0x02               RaftLocalState: hard state, last index  (raft engine)
//	0x01 0x03 region 0x01               RegionLocalState                        (data engine)
//	0x01 0x03 region 0x02               a snapshot that is being installed      (data engine)
//	0x01 0x02 region 0x03               RaftApplyState                          (data engine)
//
// The raft engine exists only if the raft log is not in segments (package segmentlog). These have the same
// keys for the records of the directory, and a format of their own for entries and raft states.
//
// The layout is TinyKV's. Shoal adds the install marker, the time for which votes are held, the starts, the
// kind of data and the safe point.
//
// The engine itself may use keys that begin with engine.ReservedByte.
//
// The package only computes on byte slices: it has no state and no dependencies.
package keys

import (
	"encoding/binary"
	"fmt"

	"github.com/shoal-kv/shoal/proto/memcomparable"
)

const (
	localPrefix  = 0x01
	bootstrapTag = 0x01
	identTag     = 0x02
	raftTag      = 0x02 // then a region id: the state of raft and apply
	metaTag      = 0x03 // then a region id: the region's description

	voteHoldTag  = 0x04
	startsTag    = 0x05
	dataKindTag  = 0x06
	safePointTag = 0x07
	accessTag    = 0x08
	erasedTag    = 0x09
	gcTag        = 0x0A
	heldTag      = 0x0B

	raftLogSuffix    = 0x01
	raftStateSuffix  = 0x02
	applyStateSuffix = 0x03

	regionKeyLen  = 2 + 8            // prefix, tag, region
	suffixKeyLen  = regionKeyLen + 1 // …, suffix
	raftLogKeyLen = suffixKeyLen + 8 // …, index
)

// MetaKind is the kind of a region's meta key; see DecodeRegionMeta.
type MetaKind byte

// The keys that a region has below 0x01 0x03.
const (
	MetaRegionState   MetaKind = 0x01
	MetaInstallMarker MetaKind = 0x02
)

// DecodeError reports that bytes do not have the expected layout.
type DecodeError = memcomparable.DecodeError

// PrepareBootstrap is the key of the first region during the cluster's bootstrap.
func PrepareBootstrap() []byte { return []byte{localPrefix, bootstrapTag} }

// StoreIdent is the key of the store's identity.
func StoreIdent() []byte { return []byte{localPrefix, identTag} }

// VoteHold is the key of the time for which the store's peers hold their votes for leaders.
func VoteHold() []byte { return []byte{localPrefix, voteHoldTag} }

// Starts is the key of the numbers that identify the starts of a data directory.
func Starts() []byte { return []byte{localPrefix, startsTag} }

// DataKind is the key of the kind of data, raw or transactional, that the store serves.
func DataKind() []byte { return []byte{localPrefix, dataKindTag} }

// SafePoint is the key of the txn safe point, below which the store rejects transactions.
func SafePoint() []byte { return []byte{localPrefix, safePointTag} }

// Held is the key of the timestamps from which the store serves the feeds of consumers.
func Held() []byte { return []byte{localPrefix, heldTag} }

// Access is the key of the rules by which the store decides who may do what.
func Access() []byte { return []byte{localPrefix, accessTag} }

// Erased is the key of the deleted keyspaces whose data the store has removed from its files.
func Erased() []byte { return []byte{localPrefix, erasedTag} }

// GCProgress is the key of the safe points up to which the store has deleted its regions' old versions.
func GCProgress() []byte { return []byte{localPrefix, gcTag} }

// RaftLog is the key of one entry of a region's raft log.
func RaftLog(region, index uint64) []byte {
	return AppendRaftLog(make([]byte, 0, raftLogKeyLen), region, index)
}

// AppendRaftLog appends RaftLog(region, index) to dst, for loops that reuse a buffer.
func AppendRaftLog(dst []byte, region, index uint64) []byte {
	dst = appendRegionKey(dst, raftTag, region)
	dst = append(dst, raftLogSuffix)
	return binary.BigEndian.AppendUint64(dst, index)
}

// RaftState is the key of a region's RaftLocalState.
func RaftState(region uint64) []byte {
	return suffixed(raftTag, region, raftStateSuffix)
}

// AppendRaftState appends RaftState(region) to dst, for loops that reuse a buffer.
func AppendRaftState(dst []byte, region uint64) []byte {
	return append(appendRegionKey(dst, raftTag, region), raftStateSuffix)
}

// ApplyState is the key of a region's RaftApplyState.
func ApplyState(region uint64) []byte {
	return suffixed(raftTag, region, applyStateSuffix)
}

// RegionState is the key of a region's RegionLocalState.
func RegionState(region uint64) []byte {
	return suffixed(metaTag, region, byte(MetaRegionState))
}

// InstallMarker is the key that exists while a snapshot's data is in the data engine and the raft log may not
// include the snapshot yet.
func InstallMarker(region uint64) []byte {
	return suffixed(metaTag, region, byte(MetaInstallMarker))
}

// RaftLogRange is the key range [start, end) of a region's entries with an index in [lo, hi).
func RaftLogRange(region, lo, hi uint64) (start, end []byte) {
	return RaftLog(region, lo), RaftLog(region, hi)
}

// RaftLogAll is the key range of all entries of a region.
func RaftLogAll(region uint64) (start, end []byte) {
	return suffixed(raftTag, region, raftLogSuffix), suffixed(raftTag, region, raftLogSuffix+1)
}

// RegionRaftRange is the key range of a region's entries, raft state and apply state.
func RegionRaftRange(region uint64) (start, end []byte) {
	return regionRange(raftTag, region)
}

// AllRaftRange is the key range of RegionRaftRange for all regions. It does not contain StoreIdent.
func AllRaftRange() (start, end []byte) {
	return appendRegionKey(nil, raftTag, 0), []byte{localPrefix, raftTag + 1}
}

// RegionMetaRange is the key range of a region's RegionState and InstallMarker.
func RegionMetaRange(region uint64) (start, end []byte) {
	return regionRange(metaTag, region)
}

// AllRegionMetaRange is the key range of RegionMetaRange for all regions. DecodeRegionMeta distinguishes its
// keys.
func AllRegionMetaRange() (start, end []byte) {
	return []byte{localPrefix, metaTag}, []byte{localPrefix, metaTag + 1}
}

// DecodeRaftLog returns the region and the index of a RaftLog key, or a *DecodeError.
func DecodeRaftLog(key []byte) (region, index uint64, err error) {
	const want = "raft log key"
	region, suffix, err := decodeRegionKey(want, raftTag, key)
	switch {
	case err != nil:
		return 0, 0, err
	case suffix != raftLogSuffix:
		return 0, 0, &DecodeError{Want: want, Got: key, Reason: fmt.Sprintf("has the suffix %#02x", suffix)}
	case len(key) != raftLogKeyLen:
		return 0, 0, &DecodeError{Want: want, Got: key, Reason: fmt.Sprintf("must be %d bytes long", raftLogKeyLen)}
	}
	return region, binary.BigEndian.Uint64(key[suffixKeyLen:]), nil
}

// DecodeRaftRegion returns the region of any key in AllRaftRange, or a *DecodeError.
func DecodeRaftRegion(key []byte) (region uint64, err error) {
	region, _, err = decodeRegionKey("raft key", raftTag, key)
	return region, err
}

// DecodeRegionMeta returns the region and the kind of a key in AllRegionMetaRange, or a *DecodeError.
func DecodeRegionMeta(key []byte) (region uint64, kind MetaKind, err error) {
	const want = "region meta key"
	region, suffix, err := decodeRegionKey(want, metaTag, key)
	if err != nil {
		return 0, 0, err
	}
	kind = MetaKind(suffix)
	switch {
	case kind != MetaRegionState && kind != MetaInstallMarker:
		return 0, 0, &DecodeError{Want: want, Got: key, Reason: fmt.Sprintf("has the suffix %#02x", suffix)}
	case len(key) != suffixKeyLen:
		return 0, 0, &DecodeError{Want: want, Got: key, Reason: fmt.Sprintf("must be %d bytes long", suffixKeyLen)}
	}
	return region, kind, nil
}

// DecodeRegionState returns the region of a RegionState key, or a *DecodeError.
func DecodeRegionState(key []byte) (region uint64, err error) {
	region, kind, err := DecodeRegionMeta(key)
	if err == nil && kind != MetaRegionState {
		return 0, &DecodeError{Want: "region state key", Got: key, Reason: fmt.Sprintf("has the suffix %#02x", byte(kind))}
	}
	return region, err
}

func appendRegionKey(dst []byte, tag byte, region uint64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, localPrefix, tag), region)
}

func suffixed(tag byte, region uint64, suffix byte) []byte {
	return append(appendRegionKey(make([]byte, 0, suffixKeyLen), tag, region), suffix)
}

func regionRange(tag byte, region uint64) (start, end []byte) {
	start = appendRegionKey(nil, tag, region)
	if region+1 == 0 {
		return start, []byte{localPrefix, tag + 1}
	}
	return start, appendRegionKey(nil, tag, region+1)
}

func decodeRegionKey(want string, tag byte, key []byte) (region uint64, suffix byte, err error) {
	switch {
	case len(key) < suffixKeyLen:
		return 0, 0, &DecodeError{Want: want, Got: key, Reason: fmt.Sprintf("must be at least %d bytes long", suffixKeyLen)}
	case key[0] != localPrefix || key[1] != tag:
		return 0, 0, &DecodeError{Want: want, Got: key, Reason: fmt.Sprintf("must begin with %02X%02X", localPrefix, tag)}
	}
	return binary.BigEndian.Uint64(key[2:]), key[regionKeyLen], nil
}
