package keys

const doubtsTag = 0x12

// Doubts is the key of the reasons for which a replica's data awaits a comparison (apply.Doubts). It is in
// the data engine, and earlier releases never read it.
//
//	0x01 0x12 region
func Doubts(region uint64) []byte { return appendRegionKey(nil, doubtsTag, region) }
