package storetest

import (
	"bytes"
	"maps"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/shoal-kv/shoal/replica"
)

// model is what a LogStore must contain. A copy of the map is independent, because no slice is changed in
// place.
type model map[uint64]modelLog

type modelLog struct {
	state   []byte
	entries []replica.LogEntry
}

func (m model) apply(u *replica.LogUpdate) {
	l := m[u.Log]
	if u.Destroy {
		l = modelLog{}
	}
	end := uint64(math.MaxUint64)
	if len(u.Entries) > 0 {
		end = u.Entries[0].Index
	}
	l.entries = slices.DeleteFunc(slices.Clone(l.entries), func(e replica.LogEntry) bool {
		return u.Reset || e.Index < u.CompactTo || e.Index >= end
	})
	l.entries = append(l.entries, u.Entries...)
	if len(u.State) > 0 {
		l.state = u.State
	}
	m[u.Log] = l
}

func (l modelLog) describe() replica.LogState {
	if len(l.entries) == 0 {
		return replica.LogState{State: l.state}
	}
	return replica.LogState{State: l.state, First: l.entries[0].Index, Last: l.entries[len(l.entries)-1].Index}
}

func (l modelLog) read(lo, hi, maxBytes uint64) (entries []replica.LogEntry) {
	size := uint64(0)
	for _, e := range l.entries {
		if e.Index == lo+uint64(len(entries)) && e.Index < hi && size < maxBytes {
			entries, size = append(entries, e), size+uint64(len(e.Data))
		}
	}
	return entries
}

func (m model) logs() (logs []uint64) {
	for _, log := range slices.Sorted(maps.Keys(m)) {
		if len(m[log].state) > 0 {
			logs = append(logs, log)
		}
	}
	return logs
}

// noLimit is the largest number that a host passes.
const noLimit = math.MaxInt64

// compare ends the test unless the store has the content of the model.
func (m model) compare(s replica.LogStore) {
	for _, log := range slices.Sorted(maps.Keys(m)) {
		have, err := s.State(log)
		must("State", err)
		want := m[log].describe()
		if !bytes.Equal(have.State, want.State) || have.First != want.First || have.Last != want.Last {
			failf("State(%d) has returned a state of %s, First %d and Last %d, instead of %s, %d and %d", log,
				brief(have.State), have.First, have.Last, brief(want.State), want.First, want.Last)
		}
		for _, lo := range []uint64{max(want.First, 2) - 1, max(want.First, 1), want.Last + 1} {
			m.compareEntries(s, log, lo, noLimit, noLimit)
		}
	}
	logs, err := s.Logs()
	must("Logs", err)
	slices.Sort(logs)
	if !slices.Equal(logs, m.logs()) {
		failf("Logs has returned %v instead of %v", logs, m.logs())
	}
}

func (m model) compareEntries(s replica.LogStore, log, lo, hi, maxBytes uint64) {
	have, err := s.Entries(log, lo, hi, maxBytes)
	must("Entries", err)
	want := m[log].read(lo, hi, maxBytes)
	if len(have) != len(want) {
		failf("Entries(%d, %d, %d, %d) has returned %d entries instead of %d", log, lo, hi, maxBytes, len(have), len(want))
	}
	for i, w := range want {
		if h := have[i]; h.Index != w.Index || h.Term != w.Term || !bytes.Equal(h.Data, w.Data) {
			failf("Entries(%d, %d, %d, %d) has returned index %d, term %d and %s, instead of %d, %d and %s", log, lo, hi,
				maxBytes, h.Index, h.Term, brief(h.Data), w.Index, w.Term, brief(w.Data))
		}
	}
}

// entrySize is the size of the data that span makes.
const entrySize = 100

// span returns the entries in [lo, hi).
func span(term, lo, hi uint64) (entries []replica.LogEntry) {
	for i := lo; i < hi; i++ {
		entries = append(entries, replica.LogEntry{Index: i, Term: term, Data: pattern(term<<32^i, entrySize)})
	}
	return entries
}

func state(seed uint64) []byte { return pattern(seed, 24) }

// randomLogs is the number of logs for which draw makes updates.
const randomLogs = 4

// draw applies up to four random updates that a host could make, and returns them.
func (m model) draw(random *rand.Rand) (updates []replica.LogUpdate) {
	for range random.IntN(5) {
		u := replica.LogUpdate{Log: random.Uint64N(randomLogs)}
		switch before := m[u.Log].describe(); random.IntN(10) {
		case 0:
			u.Destroy = true
		case 1:
			u.Reset = true
		case 2, 3:
			u.CompactTo = before.First + random.Uint64N(before.Last-before.First+2)
		}
		m.apply(&u)
		left, lo := m[u.Log].describe(), 1+random.Uint64N(100)
		if left.Last > 0 {
			lo = left.Last + 1 - random.Uint64N(2)*random.Uint64N(left.Last-left.First+2)
		}
		count := []uint64{0, 1, 2, 5, 70}[random.IntN(5)]
		u.Entries = span(1+random.Uint64N(200), lo, lo+count)
		if random.IntN(2) == 0 {
			u.State = state(random.Uint64())
		}
		m.apply(&u)
		updates = append(updates, u)
	}
	return updates
}

// cloneUpdates returns a copy that shares no memory with the updates.
func cloneUpdates(updates []replica.LogUpdate) []replica.LogUpdate {
	updates = slices.Clone(updates)
	for i := range updates {
		updates[i].State, updates[i].Entries = bytes.Clone(updates[i].State), cloneEntries(updates[i].Entries)
	}
	return updates
}

func cloneEntries(entries []replica.LogEntry) []replica.LogEntry {
	entries = slices.Clone(entries)
	for i := range entries {
		entries[i].Data = bytes.Clone(entries[i].Data)
	}
	return entries
}
