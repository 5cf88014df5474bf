package raftstore

import "github.com/shoal-kv/shoal/kv/raftstore/snapfile"

// paceStep is the number of bytes after which a reader of a region calls its pace again.
const paceStep = 64 << 10

// pairCost is the cost of moving to the next pair, as the number of bytes that can be read in the same time.
const pairCost = 128

// pacedReader counts the pairs that a measurement reads, and calls its pace after every paceStep bytes.
type pacedReader struct {
	// pace may be nil. Once it has returned an error, refused is set.
	pace    snapfile.Pace
	unpaid  int
	refused bool
}

// count counts a pair of a size.
func (r *pacedReader) count(size int) {
	if r.unpaid += size + pairCost; r.unpaid >= paceStep {
		r.pay()
	}
}

// pay calls the pace for all that was read since its last call.
func (r *pacedReader) pay() {
	if r.pace != nil && !r.refused {
		r.refused = r.pace(r.unpaid) != nil
	}
	r.unpaid = 0
}
