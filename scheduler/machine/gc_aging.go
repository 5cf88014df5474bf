package machine

import (
	"time"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// A new term does not know the jumps of the timestamps before it, so it waits before its first run of gc. If
// each term ended during that wait, as with a scheduler that crashes every few minutes, the stores' disks
// would fill up. So waiting terms add up their time durably. Once a timestamp has aged for as long as the
// wait lasts, a term may collect up to that timestamp early.

const (
	agingKey = "aging"
	// countAgeEvery is the interval of the saves. It also leaves clients time to renew their barriers after an
	// outage, because a term collects early only after its first save.
	countAgeEvery = time.Minute
)

// agedTimestamp is a timestamp with a lower bound of its real age. It stays true under any other leader.
type agedTimestamp struct {
	Timestamp uint64        `json:"timestamp"`
	Age       time.Duration `json:"age"`
}

// aging is the durable record, and this term's wait.
type aging struct {
	agedTimestamp
	// wait is the length of the term's wait, which began at began. It is 0 after a recovery, whose longer wait
	// has another reason. The record includes the time until counted.
	wait           time.Duration
	began, counted time.Time
}

// isCollected reports whether a safe point has reached the timestamp, apart from rounding.
func (a *aging) isCollected(point uint64) bool {
	return a.Timestamp <= point+timestamp.Span(time.Second)
}

// allowsRun reports whether the term may collect up to the timestamp before its wait has ended.
func (a *aging) allowsRun(txnPoint uint64) bool {
	return a.counted.After(a.began) && a.Age >= a.wait && !a.isCollected(txnPoint)
}

// countAge returns the Save that adds the term's time to the age, or nil if none is due.
func (t *Term) countAge(at Now) *Save {
	a := &t.jumps.aging
	if at.Now.Sub(a.began) >= a.wait || at.Now.Sub(a.counted) < countAgeEvery {
		return nil
	}
	next := agedTimestamp{a.Timestamp, a.Age + at.Now.Sub(a.counted)}
	if a.isCollected(t.safe.txn) {
		next = agedTimestamp{Timestamp: at.Timestamp}
	}
	take := func(time.Time) { a.agedTimestamp, a.counted = next, at.Now }
	return &Save{Ops: []Op{{agingKey, mustJSON(next)}}, take: take}
}
