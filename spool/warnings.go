package spool

import (
	"maps"
	"time"
)

const (
	// repeatAfter is the time after which the spool logs a cause of delays again.
	repeatAfter = time.Minute
	// maxCauses limits the causes within that time, because an error's text may differ at each attempt.
	maxCauses = 10
)

// warnings remembers when the recent causes of delays were logged. The last cause alone is not enough,
// because requests for timestamps and hand-overs fail in turn, with different errors.
type warnings struct{ logged map[string]time.Duration }

// admit records a cause, and reports whether to log it.
func (w *warnings) admit(cause string, now time.Duration) bool {
	if w.logged == nil {
		w.logged = make(map[string]time.Duration)
	}
	maps.DeleteFunc(w.logged, func(_ string, at time.Duration) bool { return now-at >= repeatAfter })
	if _, known := w.logged[cause]; known || len(w.logged) == maxCauses {
		return false
	}
	w.logged[cause] = now
	return true
}
