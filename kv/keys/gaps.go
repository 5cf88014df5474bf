package keys

import "encoding/binary"

// The gaps of regions (package gap) are in the data engine. Earlier releases never read these keys.
//
//	0x01 0x10 region    the region's gaps
//	0x01 0x11 region    present while one of them has no timestamp, so that a store finds such regions quickly
const gapsTag, unstampedGapsTag = 0x10, 0x11

// Gaps is the key of the changes of a region that have bypassed change feeds.
func Gaps(region uint64) []byte { return appendRegionKey(nil, gapsTag, region) }

// UnstampedGaps is the key that exists while a gap of a region has no timestamp.
func UnstampedGaps(region uint64) []byte { return appendRegionKey(nil, unstampedGapsTag, region) }

// AllUnstampedGaps is the key range of UnstampedGaps for all regions.
func AllUnstampedGaps() (start, end []byte) {
	return []byte{localPrefix, unstampedGapsTag}, []byte{localPrefix, unstampedGapsTag + 1}
}

// DecodeUnstampedGaps returns the region of an UnstampedGaps key, or a *DecodeError.
func DecodeUnstampedGaps(key []byte) (region uint64, err error) {
	if len(key) != regionKeyLen || key[0] != localPrefix || key[1] != unstampedGapsTag {
		return 0, &DecodeError{Want: "key of unstamped gaps", Got: key, Reason: "must be 0111 and a region's ID"}
	}
	return binary.BigEndian.Uint64(key[2:]), nil
}
