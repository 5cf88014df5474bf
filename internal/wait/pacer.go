package wait

import "time"

const (
	// minStint is the time for which work runs between two rests.
	minStint = 5 * time.Millisecond
	// maxStint limits the time that counts as work, because a longer stint has probably waited for the disk.
	maxStint = 30 * time.Millisecond
	// maxRest limits the time until the work notices that it should go on, or end.
	maxRest = time.Second
)

// Pacer makes background work rest between short stints. Its zero value is ready for use. It is not safe for
// concurrent use.
type Pacer struct {
	// began is the beginning of the present stint.
	began time.Time
	// Rested is the sum of all rests.
	Rested time.Duration
}

// Step is called between small pieces of the work. If the work has run for long enough, Step calls
// restFactor, and sleeps so many times as long as the work has run.
func (p *Pacer) Step(restFactor func() int) {
	if p.began.IsZero() {
		p.began = time.Now()
	}
	if ran := time.Since(p.began); ran >= minStint {
		rest := min(time.Duration(restFactor())*min(ran, maxStint), maxRest)
		time.Sleep(rest)
		p.Rested += rest
		p.began = time.Now()
	}
}
