package raftstore

import (
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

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

// The lengths of the rests of a count, as multiples of the work before them.
const urgentRestFactor, backgroundRestFactor = 3, 15

// restFactorOf returns the lower factor if a split or a full keyspace may be waiting for the count.
func restFactorOf(count machine.MeasureRegion) int {
	if count.Background && !count.Exact {
		return backgroundRestFactor
	}
	return urgentRestFactor
}

// withRests adds rests to a pace, for the time in which Options.Paced asks for them.
func (s *Store) withRests(factor int, pace snapfile.Pace) snapfile.Pace {
	var pacer wait.Pacer
	return func(n int) error {
		if s.opts.Paced != nil && s.opts.Paced() {
			pacer.Step(func() int { return factor })
		}
		return pace(n)
	}
}
