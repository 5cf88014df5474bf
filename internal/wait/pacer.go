package wait

import "time"

const (
	// A Pacer rests restFactor times as long as its work has run, after each stint of at least minStint.
	restFactor, minStint = 3, 5 * time.Millisecond
	// maxRest limits one rest, because a long stint has probably waited for the disk.
	maxRest = 100 * time.Millisecond
)

// Pacer lets background work run for only about a quarter of the time. Its zero value is ready for use. It is
// not safe for concurrent use.
type Pacer struct {
	// began is the beginning of the present stint.
	began time.Time
}

// Step is called between small pieces of the work. It sleeps if the work has run for long enough.
func (p *Pacer) Step() {
	if p.began.IsZero() {
		p.began = time.Now()
	}
	if ran := time.Since(p.began); ran >= minStint {
		time.Sleep(min(restFactor*ran, maxRest))
		p.began = time.Now()
	}
}
