package keys

const reachedTag = 0x13

// Reached is the key of the last entry whose writes the data engine has, possibly without their locks and
// their applied index. Earlier releases never read it.
//
//	0x01 0x13 region
func Reached(region uint64) []byte {
	return appendRegionKey(make([]byte, 0, regionKeyLen), reachedTag, region)
}
