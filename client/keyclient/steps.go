package keyclient

// Steps chooses how many rows a read requests at a time. Their size is unknown, and 1,000 values of 8 MiB
// would exhaust the memory. So it begins with a few rows, and requests more while they are small. It also
// forgets large rows, or one of them would make all later steps of a long scan a single row.
type Steps struct {
	// First is the size of the first step; 0 means FirstStep.
	First         int
	last, largest int
	// most limits the steps after one was too large; 0 means no limit. untilTry is the number of steps until
	// that limit doubles.
	most, untilTry int
}

// The sizes of steps, in rows.
const FirstStep, stepGrowth, longestStep = 4, 8, 4096

// stepBytes is about the greatest size of a scan's step.
const stepBytes = 4 << 20

// stepsPerTry is the number of steps after which a read tries whether a store accepts twice as many rows.
const stepsPerTry = 8

// Next returns the size of the next step, for a read that may still return so many rows and bytes.
func (s *Steps) Next(rows, bytes int) int {
	s.last = min(max(FirstStep, s.First, s.last*stepGrowth), longestStep, rows, max(bytes, 0)/max(s.largest, 1)+1)
	s.largest /= 2
	if s.most > 0 {
		s.last = min(s.last, s.most)
		s.untilTry--
		if s.untilTry == 0 {
			s.most, s.untilTry = min(s.most*2, longestStep), stepsPerTry
		}
	}
	return s.last
}

// Shrink makes the next steps smaller, after a store has refused the last one as too large: it had too many
// rows, or much larger values than the one before. Shrink returns false if that step had only one row.
func (s *Steps) Shrink() bool { return s.shrinkBelow(s.last) }

// shrinkBelow is Shrink for any earlier step, such as one that was requested in advance.
func (s *Steps) shrinkBelow(refused int) bool {
	s.most, s.untilTry = max(refused/4, 1), stepsPerTry
	return refused > 1
}

// Saw notes the size of a row, and returns it.
func (s *Steps) Saw(size int) int {
	s.largest = max(s.largest, size)
	return size
}

func (s *Steps) sawAll(rows []Row) {
	for i := range rows {
		s.Saw(len(rows[i].Key) + len(rows[i].Value))
	}
}
