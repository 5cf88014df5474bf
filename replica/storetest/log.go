package storetest

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/shoal-kv/shoal/replica"
)

// Log checks a replica.LogStore.
func Log[S replica.LogStore](t *testing.T, h Harness[S]) {
	t.Helper()
	run(t, "LogStore", h, logRules[S]())
}

type update = replica.LogUpdate

func logRules[S replica.LogStore]() []rule[S] {
	return []rule[S]{
		{"Absence", "a missing log or entry gives an empty result, and no error", logAbsence[S]},
		{"Append", "each log returns its own entries and its last state", logAppend[S]},
		{"Numbers", "numbers, indexes and terms may have 63 bits, and a log may have the number 0", logNumbers[S]},
		{"Limits", "Entries stops before hi, or after the entry that reaches maxBytes", logLimits[S]},
		{"Overwrite", "new entries delete all old ones from their first index on, also those beyond them", logOverwrite[S]},
		{"Reset", "Reset deletes all entries and keeps the state", logReset[S]},
		{"Compact", "CompactTo deletes exactly the entries below it", logCompact[S]},
		{"Destroy", "Destroy deletes entries and state, and later fields and updates create the log again", logDestroy[S]},
		{"Buffers", "a store shares no memory with its caller", logBuffers[S]},
		{"LargeEntries", "an entry may have 5 MiB", logLarge[S]},
		{"Reopen", "a store that is opened again has all that was synced", logReopen[S]},
		{"ReadsBesideWrites", "a read sees all or nothing of a Write", logBeside[S]},
		{"Model", "any sequence of updates has the documented effect", logModel[S]},
		{crashRule, "a crash undoes only whole Writes, the newest first, and none up to a synced one", logCrash[S]},
		{killRule, "a killed process leaves all synced Writes, and no part of a Write", logKill[S]},
		{"Hosts", hostsText, func(f *fixture[S]) {
			runHosts(f, func(c *replica.Config, s S) { c.Log = s })
		}},
	}
}

// write passes updates to the store and to the model, and compares the two.
func (m model) write(s replica.LogStore, updates ...update) {
	must("Write", s.Write(cloneUpdates(updates), true))
	for i := range updates {
		m.apply(&updates[i])
	}
	m.compare(s)
}

// filled writes the entries 6 to 15 to the logs 1 and 2. The rules change log 1, and log 2 must stay.
func filled(s replica.LogStore) model {
	m := model{}
	m.write(s, update{Log: 1, State: state(1), Entries: span(1, 6, 16)},
		update{Log: 2, State: state(2), Entries: span(2, 6, 16)})
	return m
}

func logAbsence[S replica.LogStore](f *fixture[S]) {
	m := model{0: {}, 1: {}}
	m.compare(f.store)
	m.write(f.store)
	m.write(f.store, update{Log: 1}, update{Log: 2, Destroy: true}, update{Log: 3, Reset: true},
		update{Log: 4, CompactTo: 9})
}

func logAppend[S replica.LogStore](f *fixture[S]) {
	m := filled(f.store)
	m.write(f.store, update{Log: 1, Entries: span(1, 16, 300)})
	m.write(f.store, update{Log: 2, State: state(3)}, update{Log: 3, State: state(4)})
	m.write(f.store, update{Log: 3, Entries: span(1, 1, 3)}, update{Log: 3, Entries: span(2, 3, 4)})
}

func logNumbers[S replica.LogStore](f *fixture[S]) {
	m := model{}
	for _, log := range []uint64{0, 1 << 32, noLimit - 1, noLimit} {
		m.write(f.store, update{Log: log, State: state(log), Entries: span(noLimit, 1<<62-2, 1<<62+2)})
	}
}

func logLimits[S replica.LogStore](f *fixture[S]) {
	m := filled(f.store)
	for _, maxBytes := range []uint64{1, entrySize, entrySize + 1, 3 * entrySize, noLimit} {
		for _, r := range [][2]uint64{{6, 7}, {6, 16}, {8, 12}, {15, 16}, {12, 99}, {5, 9}, {16, 17}} {
			m.compareEntries(f.store, 1, r[0], r[1], maxBytes)
		}
	}
}

func logOverwrite[S replica.LogStore](f *fixture[S]) {
	m := filled(f.store)
	m.write(f.store, update{Log: 1, Entries: span(3, 14, 500)})
	m.write(f.store, update{Log: 1, Entries: span(4, 10, 12)})
	m.write(f.store, update{Log: 1, Entries: span(5, 12, 20)}, update{Log: 1, Entries: span(6, 6, 7)})
}

func logReset[S replica.LogStore](f *fixture[S]) {
	m := filled(f.store)
	m.write(f.store, update{Log: 1, Reset: true})
	m.write(f.store, update{Log: 1, Entries: span(3, 100, 103)})
	m.write(f.store, update{Log: 1, Reset: true, State: state(3), Entries: span(4, 50, 52)})
}

func logCompact[S replica.LogStore](f *fixture[S]) {
	m := filled(f.store)
	for _, to := range []uint64{3, 10, 8, 16} {
		m.write(f.store, update{Log: 1, CompactTo: to})
	}
	m.write(f.store, update{Log: 1, Entries: span(3, 16, 2000)})
	m.write(f.store, update{Log: 1, CompactTo: 1990, Entries: span(3, 2000, 2002)})
}

func logDestroy[S replica.LogStore](f *fixture[S]) {
	m := filled(f.store)
	m.write(f.store, update{Log: 1, Destroy: true})
	m.write(f.store, update{Log: 1, State: state(3), Entries: span(1, 6, 9)})
	m.write(f.store, update{Log: 1, Destroy: true}, update{Log: 1, State: state(4), Entries: span(2, 2, 4)})
	m.write(f.store, update{Log: 1, Destroy: true, State: state(5)})
	m.write(f.store, update{Log: 1, Entries: span(3, 7, 9)}, update{Log: 1, Destroy: true})
}

func logBuffers[S replica.LogStore](f *fixture[S]) {
	m, want := model{}, []update{{Log: 1, State: state(1), Entries: span(1, 6, 106)}}
	m.apply(&want[0])
	passed := cloneUpdates(want)
	must("Write", f.store.Write(passed, true))
	if !reflect.DeepEqual(passed, want) {
		failf("Write has changed its argument")
	}
	overwrite(passed[0].State)
	overwrite(passed[0].Entries[0].Data)
	m.compare(f.store)

	s, err := f.store.State(1)
	must("State", err)
	entries, err := f.store.Entries(1, 6, 106, noLimit)
	must("Entries", err)
	overwrite(s.State)
	overwrite(entries[0].Data)
	m.compare(f.store)
	for term := range uint64(4) {
		m.write(f.store, update{Log: 1, Reset: true, Entries: span(2+term, 6, 106)})
	}
	if !bytes.Equal(entries[1].Data, want[0].Entries[1].Data) {
		failf("an entry that Entries had returned has changed during later calls")
	}
}

func logLarge[S replica.LogStore](f *fixture[S]) {
	m, entries := model{}, span(1, 6, 9)
	entries[1].Data = pattern(7, 5<<20)
	m.write(f.store, update{Log: 1, State: state(1), Entries: entries})
	m.compareEntries(f.store, 1, 7, 9, 1)
}

func logReopen[S replica.LogStore](f *fixture[S]) {
	m := filled(f.store)
	unsynced := update{Log: 3, State: state(3), Entries: span(1, 1, 1000)}
	must("Write", f.store.Write(cloneUpdates([]update{unsynced}), false))
	m.apply(&unsynced)
	m.write(f.store)
	f.reopen()
	m.compare(f.store)
	m.write(f.store, update{Log: 3, CompactTo: 990})
	f.reopen()
	m.compare(f.store)
}

// logBeside replaces a whole log again and again, in two updates of one Write.
func logBeside[S replica.LogStore](f *fixture[S]) {
	replace := func(term uint64) {
		must("Write", f.store.Write([]update{
			{Log: 1, Reset: true, Entries: span(term, 1, 3)},
			{Log: 1, Entries: span(term, 3, 10+term), State: state(term)},
		}, false))
	}
	replace(1)
	beside(func() {
		for term := range uint64(60) {
			replace(2 + term)
		}
	}, func() {
		s, err := f.store.State(1)
		must("State", err)
		if s.First != 1 || !bytes.Equal(s.State, state(s.Last-9)) {
			failf("State has returned the indexes %d to %d with the state %s, which no Write has left", s.First, s.Last,
				brief(s.State))
		}
		entries, err := f.store.Entries(1, 1, noLimit, noLimit)
		must("Entries", err)
		if len(entries) == 0 || !reflect.DeepEqual(entries, span(entries[0].Term, 1, 10+entries[0].Term)) {
			failf("Entries has returned %d entries, which no Write has left together", len(entries))
		}
	})
}

func logModel[S replica.LogStore](f *fixture[S]) {
	m, random := model{}, rand.New(rand.NewPCG(1, 1))
	for i := range 200 {
		reopen := i%40 == 39
		must("Write", f.store.Write(cloneUpdates(m.draw(random)), reopen))
		if reopen {
			f.reopen()
		}
		m.compare(f.store)
	}
}

func logCrash[S replica.LogStore](f *fixture[S]) {
	m, random := model{}, rand.New(rand.NewPCG(2, 2))
	for log := range uint64(randomLogs) {
		m[log] = modelLog{}
	}
	for range 30 {
		possible := []model{m} // after the last sync, and after each Write since
		for range 1 + random.IntN(6) {
			m = maps.Clone(m)
			synced := random.IntN(3) == 0
			must("Write", f.store.Write(cloneUpdates(m.draw(random)), synced))
			if synced {
				possible = nil
			}
			possible = append(possible, m)
		}
		f.crash()
		i := slices.IndexFunc(possible, func(m model) bool { return catch(func() { m.compare(f.store) }) == nil })
		if i < 0 {
			failf("after a crash, the store has neither the last synced content nor a later one. Compared with the "+
				"former: %v", catch(func() { possible[0].compare(f.store) }))
		}
		m = possible[i]
		m.write(f.store)
	}
}

func logKill[S replica.LogStore](f *fixture[S]) {
	step := func(n uint64) []update {
		entry := span(n, n, n+1)
		return []update{{Log: 1, State: state(n), Entries: entry}, {Log: 2, State: state(n), Entries: entry}}
	}
	f.kill(func(n uint64) { must("Write", f.store.Write(step(n), true)) }, func() uint64 {
		s, err := f.store.State(1)
		must("State", err)
		m := model{1: {}, 2: {}}
		for n := range s.Last {
			for _, u := range step(n + 1) {
				m.apply(&u)
			}
		}
		m.compare(f.store)
		return s.Last
	})
}
