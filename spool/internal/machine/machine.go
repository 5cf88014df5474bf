// Package machine decides what a spool hands over next: in which order, in which batches, and after which
// pauses. It has no clock, no disk and no network; package spool performs what it decides.
//
// The rows of one key are handed over one after the other, the oldest first. Rows of different keys do not
// wait for each other. A batch has rows of one region only, and each region has its own pauses, so that a
// region without a majority delays no other region.
package machine

import (
	"container/heap"
	"slices"
	"time"
)

// Row is a kept row, as far as the order depends on it.
type Row struct {
	ID     uint64 // its number in the queue; older rows have lower numbers
	Key    uint64 // hash of the key; keys with the same hash only wait for each other
	Region uint64 // 0 if the region is not known
	Size   int
}

// Limits are the settings of a machine.
type Limits struct {
	BatchSize   int // bytes; a larger row is a batch of its own
	BatchRows   int
	Concurrency int // batches that are under way at the same time
	// FirstPause follows the first failure of a region. It doubles with each further one, up to LongestPause.
	FirstPause, LongestPause time.Duration
}

// Batch has rows of one region, each with another key.
type Batch struct {
	Region uint64
	Rows   []Row
}

// Outcome is what a batch shows about its region.
type Outcome int

const (
	// Answered means that the region works.
	Answered Outcome = iota
	// Failed means that the region could not take the batch.
	Failed
	// NotAsked means that the region had no part in the outcome.
	NotAsked
)

// Machine has the rows that wait and those that are under way. Times are durations since any fixed moment.
type Machine struct {
	limits  Limits
	flying  int
	keys    map[uint64][]Row // unfinished rows of each key, the oldest first; only the first may be sent
	regions []*region
}

// region has the rows that may be sent to one region.
type region struct {
	id       uint64
	ready    rows
	flying   int
	failures int // in a row
	until    time.Duration
}

// New returns a machine without rows.
func New(l Limits) *Machine { return &Machine{limits: l, keys: make(map[uint64][]Row)} }

// Add adds a row that is newer than all rows before it.
func (m *Machine) Add(r Row) {
	m.keys[r.Key] = append(m.keys[r.Key], r)
	if len(m.keys[r.Key]) == 1 {
		heap.Push(&m.region(r.Region).ready, r)
	}
}

// Next returns the next batch, which End must end. Without one, it returns when to ask again, or 0 if only
// another call can change the answer.
func (m *Machine) Next(now time.Duration) (b Batch, wake time.Duration, ok bool) {
	if m.flying >= m.limits.Concurrency {
		return b, 0, false
	}
	var from *region
	for _, r := range m.regions {
		switch {
		case len(r.ready) == 0, r.failures > 0 && r.flying > 0:
		case r.until > now:
			if wake == 0 || r.until < wake {
				wake = r.until
			}
		case from == nil || r.ready[0].ID < from.ready[0].ID:
			from = r
		}
	}
	if from == nil {
		return b, wake, false
	}
	b.Region = from.id
	// A region that has failed gets smaller batches, because a slow link may need too long for a full one.
	shift := min(from.failures, 30)
	bytes, count := m.limits.BatchSize>>shift, m.limits.BatchRows>>shift
	for size := 0; len(from.ready) > 0; {
		if len(b.Rows) > 0 && (len(b.Rows) >= count || size+from.ready[0].Size > bytes) {
			break
		}
		r := heap.Pop(&from.ready).(Row)
		size += r.Size
		b.Rows = append(b.Rows, r)
	}
	from.flying++
	m.flying++
	return b, 0, true
}

// End ends a batch. left has the numbers of its unfinished rows, each with the region in which its key is
// now.
func (m *Machine) End(b Batch, left map[uint64]uint64, o Outcome, now time.Duration) {
	from := m.region(b.Region)
	from.flying--
	m.flying--
	switch o {
	case Answered:
		from.failures, from.until = 0, 0
	case Failed:
		m.fail(from, now)
	case NotAsked:
	}
	for _, r := range b.Rows {
		queue := m.keys[r.Key]
		if region, again := left[r.ID]; again {
			queue[0].Region = region
		} else if queue = queue[1:]; len(queue) == 0 {
			delete(m.keys, r.Key)
			continue
		}
		m.keys[r.Key] = queue
		heap.Push(&m.region(queue[0].Region).ready, queue[0])
	}
	m.regions = slices.DeleteFunc(m.regions, func(r *region) bool {
		return len(r.ready) == 0 && r.flying == 0 && r.until <= now
	})
}

// Fail records that a region could not take a write that was no batch.
func (m *Machine) Fail(id uint64, now time.Duration) {
	if r := m.region(id); r.failures == 0 {
		m.fail(r, now)
	}
}

func (m *Machine) fail(r *region, now time.Duration) {
	r.failures++
	pause := m.limits.FirstPause
	for range r.failures - 1 {
		if pause = 2 * pause; pause >= m.limits.LongestPause {
			break
		}
	}
	r.until = now + min(pause, m.limits.LongestPause)
}

// Resume ends the pause of a region that has taken a write.
func (m *Machine) Resume(id uint64) {
	if i := slices.IndexFunc(m.regions, func(r *region) bool { return r.id == id }); i >= 0 {
		m.regions[i].failures, m.regions[i].until = 0, 0
	}
}

// ResumeAll ends all pauses.
func (m *Machine) ResumeAll() {
	for _, r := range m.regions {
		r.failures, r.until = 0, 0
	}
}

// Failing reports whether the last batch or write for a region has failed.
func (m *Machine) Failing(id uint64) bool {
	return slices.ContainsFunc(m.regions, func(r *region) bool { return r.id == id && r.failures > 0 })
}

// Pause is a region that could not take the last batch or write.
type Pause struct {
	Region   uint64
	Failures int
	Until    time.Duration
}

// Pauses lists the regions that fail.
func (m *Machine) Pauses() (all []Pause) {
	for _, r := range m.regions {
		if r.failures > 0 {
			all = append(all, Pause{r.id, r.failures, r.until})
		}
	}
	return all
}

func (m *Machine) region(id uint64) *region {
	for _, r := range m.regions {
		if r.id == id {
			return r
		}
	}
	r := &region{id: id}
	m.regions = append(m.regions, r)
	return r
}

// rows is a heap with the oldest row first.
type rows []Row

func (r rows) Len() int           { return len(r) }
func (r rows) Less(i, j int) bool { return r[i].ID < r[j].ID }
func (r rows) Swap(i, j int)      { r[i], r[j] = r[j], r[i] }
func (r *rows) Push(x any)        { *r = append(*r, x.(Row)) }
func (r *rows) Pop() any {
	last := (*r)[len(*r)-1]
	*r = (*r)[:len(*r)-1]
	return last
}
